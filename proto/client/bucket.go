package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	bucketDialTimeout = 5 * time.Second
	// bucketRetryInterval is how long pieces go through the nodes after the bucket was out of reach.
	bucketRetryInterval = 5 * time.Minute
)

// errPieceFailed means that the bucket failed for this piece only, and may work for the next piece.
var errPieceFailed = errors.New("the bucket has failed for one piece")

// bucket transfers pieces directly to and from S3, with requests that a node has presigned. Anyone
// who has a presigned URL can use it, so errors never contain the URL.
type bucket struct {
	transport  *http.Transport // follows no redirects
	open       context.Context // cancelled when the client is closed
	stop       context.CancelFunc
	avoidUntil atomic.Pointer[time.Time]
}

func newBucket(proxy *url.URL) *bucket {
	b := &bucket{transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: bucketDialTimeout}).DialContext,
		TLSHandshakeTimeout: 2 * bucketDialTimeout, DisableCompression: true,
		MaxIdleConnsPerHost: maxParallelPieces, IdleConnTimeout: time.Minute, WriteBufferSize: 64 << 10, ReadBufferSize: 64 << 10,
	}}
	if proxy != nil {
		b.transport.Proxy = http.ProxyURL(proxy)
	}
	b.open, b.stop = context.WithCancel(context.Background())
	return b
}

func (b *bucket) close() {
	b.stop()
	b.transport.CloseIdleConnections()
}

// tryBucket transfers a piece directly to or from the S3 bucket. If it returns false and no error,
// the caller must transfer the piece through a node.
func (c *Client) tryBucket(
	ctx context.Context, req *pb.SignPieceRequest, transfer func(context.Context, *pb.SignedRequest, func()) error,
) (done bool, err error) {
	b := c.pool.bucket
	if until := b.avoidUntil.Load(); until != nil && time.Now().Before(*until) {
		return false, nil
	}
	signed, err := c.Files().SignPiece(ctx, req)
	if Refused(err) {
		return false, nil // Fall back to a node. If the piece itself is refused, that transfer reports it.
	}
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(b.open, cancel)()
	err = watchForStall(ctx, 2*stallTimeout, nil, func(ctx context.Context, advance func()) error { return transfer(ctx, signed, advance) })
	switch {
	case err == nil || ctx.Err() != nil:
		return err == nil, err
	case !errors.Is(err, errPieceFailed):
		if old := b.avoidUntil.Swap(new(time.Now().Add(bucketRetryInterval))); old == nil && c.notices.tell != nil {
			c.notices.notifyIf(
				fmt.Sprintf("the S3 bucket cannot be used from here (%v); the files go through the nodes instead",
					err), func() bool { return true })
		}
	}
	return false, nil
}

func (b *bucket) put(ctx context.Context, signed *pb.SignedRequest, content io.Reader, size int64) error {
	reply, err := b.send(ctx, http.MethodPut, signed, content, size)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	if reply.StatusCode == http.StatusPreconditionFailed { // an earlier try has stored it
		return nil
	}
	return checkBucketStatus(reply.StatusCode)
}

func (b *bucket) get(ctx context.Context, signed *pb.SignedRequest, data []byte, advance func()) error {
	reply, err := b.send(ctx, http.MethodGet, signed, nil, 0)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	if err := checkBucketStatus(reply.StatusCode); err != nil {
		return err
	}
	if reply.ContentLength >= 0 && reply.ContentLength != int64(len(data)) {
		return fmt.Errorf("it sends %d bytes instead of %d", reply.ContentLength, len(data))
	}
	_, err = io.ReadFull(&advancingReader{reply.Body, advance}, data)
	return err
}

func (b *bucket) send(ctx context.Context, method string, signed *pb.SignedRequest, content io.Reader, size int64) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, signed.GetUrl(), content)
	if err != nil {
		return nil, errors.New("the node has signed an invalid URL")
	}
	req.ContentLength = size
	for _, h := range signed.GetHeaders() {
		req.Header.Add(h.Name, h.Value)
	}
	return b.transport.RoundTrip(req) // Unlike http.Client, RoundTrip does not put the URL into its errors.
}

func checkBucketStatus(code int) error {
	switch {
	case code/100 == 2:
		return nil
	case code/100 == 5 && code != http.StatusNotImplemented,
		code == http.StatusConflict, code == http.StatusTooManyRequests, code == http.StatusNotFound:
		return errPieceFailed
	}
	return fmt.Errorf("it answers %d %s", code, http.StatusText(code))
}
