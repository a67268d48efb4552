package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	chunkBytes = 256 << 10
	// stallTimeout is how long a piece may make no progress. It doubles with each stall, in case the
	// network is only slow.
	stallTimeout    = 15 * time.Second
	maxStallTimeout = 4 * time.Minute
	// minPieceTries is the least number of tries for a piece, even if they take longer than
	// RetryFor. A single try can already take that long.
	minPieceTries = 3
)

var errStalled = errors.New("the transfer has stalled")

// transferFunc makes one try to transfer a piece. It calls advance whenever bytes have moved.
type transferFunc func(ctx context.Context, advance func()) error

// watchForStall runs a transfer, and cancels it with errStalled if it makes no progress for
// timeout. On a slow link, progress may take longer. So if traffic is not nil, the timeout is
// extended while data still arrives on the connection.
func watchForStall(ctx context.Context, timeout time.Duration, traffic *traffic, transfer transferFunc) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	isBusy := func() bool { return traffic.hasArrivedWithin(quietTimeout) }
	timer := startExtendableTimer(timeout, isBusy, func() { end(errStalled) })
	defer timer.cancelTimeout()
	err := transfer(ctx, timer.restartTimeout)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (c *Client) putPiece(ctx context.Context, ref *pb.PieceRef, inBucket bool, piece *meteredPiece) error {
	if inBucket {
		request := &pb.SignPieceRequest{Ref: ref, Put: true}
		done, err := c.tryBucket(ctx, request, func(ctx context.Context, signed *pb.SignedRequest, advance func()) error {
			return c.pool.bucket.put(ctx, signed, &advancingReader{piece.open(), advance}, piece.piece.Size())
		})
		if done || err != nil {
			return err
		}
	}
	return c.transferWithNode(ctx, piece.piece.Size(), func(ctx context.Context, files pb.FileServiceClient, advance func()) error {
		stream, err := files.PutPiece(ctx)
		if err != nil {
			return err
		}
		content := piece.open()
		chunk := make([]byte, min(chunkBytes, piece.piece.Size()))
		for left, first := piece.piece.Size(), ref; left > 0; first = nil {
			n, err := io.ReadFull(content, chunk[:min(chunkBytes, left)])
			if err != nil {
				return fmt.Errorf("read the packed files: %w", err)
			}
			if stream.Send(&pb.PutPieceRequest{Ref: first, Data: chunk[:n]}) != nil {
				break // CloseAndRecv returns the actual error
			}
			left -= int64(n)
			advance()
		}
		_, err = stream.CloseAndRecv()
		return err
	})
}

// getPiece downloads a piece into data, which has the size of the piece. If the bucket's object is
// damaged, getPiece reads it again through a node. The node must see the damage so that the piece
// can be uploaded again.
func (c *Client) getPiece(ctx context.Context, ref *pb.PieceRef, inBucket bool, data, digest []byte) error {
	if inBucket {
		done, err := c.tryBucket(ctx, &pb.SignPieceRequest{Ref: ref}, func(ctx context.Context, signed *pb.SignedRequest, advance func()) error {
			if err := c.pool.bucket.get(ctx, signed, data, advance); err != nil {
				return err
			}
			if sum := sha256.Sum256(data); !bytes.Equal(sum[:], digest) {
				return errPieceFailed
			}
			return nil
		})
		if done || err != nil {
			return err
		}
	}
	return c.transferWithNode(ctx, int64(len(data)), func(ctx context.Context, files pb.FileServiceClient, advance func()) error {
		stream, err := files.GetPiece(ctx, &pb.GetPieceRequest{Ref: ref})
		if err != nil {
			return err
		}
		for rest := data; ; advance() {
			chunk, err := stream.Recv()
			switch {
			case err == io.EOF && len(rest) == 0:
				return nil
			case err == io.EOF || len(chunk.GetData()) > len(rest):
				return status.Errorf(codes.DataLoss, "the node has sent piece %d with the wrong size", ref.Piece)
			case err != nil:
				return err
			}
			rest = rest[copy(rest, chunk.Data):]
		}
	})
}

// transferWithNode transfers a piece to or from any node. The RetryFor period starts at the first
// failure, not at the start of the transfer.
func (c *Client) transferWithNode(
	ctx context.Context,
	size int64,
	transfer func(context.Context, pb.FileServiceClient, func()) error,
) error {
	timeout := stallTimeout
	try := func() error {
		n, err := c.pool.readyBulkNode(ctx)
		if err != nil {
			return err
		}
		begun := time.Now()
		err = watchForStall(ctx, timeout, n.traffic, func(ctx context.Context, advance func()) error {
			return transfer(c.pool.outgoingContext(ctx), pb.NewFileServiceClient(n.conn), advance)
		})
		if err == nil {
			c.pool.bulk.parallel.recordPiece(size, time.Since(begun), time.Duration(n.handshakeTime.Load()))
		} else {
			c.pool.bulk.parallel.recordFailure()
		}
		if errors.Is(err, errStalled) {
			err = status.Errorf(codes.DeadlineExceeded, "the transfer with the node at %s has made no progress for %v", n.addr, timeout)
			timeout = min(2*timeout, maxStallTimeout)
		}
		err = c.recoverLogin(ctx, c.pool.doubtRefusal(ctx, n, err), begun)
		if isRetryable(true, err) || isNodeFault(err) {
			// Avoid a node that answers "busy" too: it may be cut off from the other nodes.
			c.pool.avoidBulkNode(n)
		}
		return err
	}
	err := try()
	if err == nil {
		return nil
	}
	t := c.newRetryState(ctx)
	defer t.stop()
	defer c.warnIfSlow(t)()
	for tries := 1; err != nil; tries, err = tries+1, try() {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case c.pool.bulk.isClosed():
			return err
		case isNodeFault(err) && tries < minPieceTries:
		case !isRetryable(true, err):
			return err
		case !t.pauseForRetry(err) && tries >= minPieceTries:
			return c.explainUnavailable(ctx, err)
		}
	}
	return nil
}

// isNodeFault reports whether a transfer has failed for a reason that waiting does not cure, but
// that another node may not have: a full or bad disk, for example.
func isNodeFault(err error) bool {
	code := status.Code(err)
	return code == codes.Internal || code == codes.DataLoss || code == codes.ResourceExhausted
}

// advancingReader reports each read as progress.
type advancingReader struct {
	io.Reader
	advance func()
}

func (r *advancingReader) Read(data []byte) (int, error) {
	defer r.advance()
	return r.Reader.Read(data)
}
