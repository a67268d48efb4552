package files

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/semaphore"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// signatureTimeout is how long a presigned request is valid.
	signatureTimeout = 10 * time.Minute
	// conditionsInterval is how long a node remembers whether the server has conditional writes.
	conditionsInterval = time.Minute
	conditionsTimeout  = 1500 * time.Millisecond // clients wait 2 s for a signed request
	// requestsAtOnce limits the requests that look for objects, or copy them.
	requestsAtOnce = 8
)

var (
	errNoObject = errors.New("the bucket has no such object")

	objectName = lazyregexp.New(`^([0-9a-f]{32})/(0|[1-9][0-9]{0,3})$`)
)

// bucket keeps each piece in an object named PREFIX/CLUSTER/BUNDLE/NUMBER.
type bucket struct {
	*s3.Place
	cluster func() string

	testing         *semaphore.Weighted // guards the fields below
	lacksConditions bool
	testedAt        time.Time
}

func newBucket(place *s3.Place, cluster func() string) *bucket {
	return &bucket{Place: place, cluster: cluster, testing: semaphore.NewWeighted(1)}
}

func (bk *bucket) probeKey() string { return bk.Prefix + bk.cluster() + "/.probe" }

// putProbe stores a small object, which the leader's next writeProbe removes.
func (bk *bucket) putProbe(ctx context.Context, isConditional bool) error {
	options := minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true}
	if isConditional {
		options.SetMatchETagExcept("*")
	}
	if err := bk.PutObject(ctx, bk.probeKey(), strings.NewReader("weir\n"), 5, options); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// writeProbe stores a small object, and removes it again. It returns an error only if storing
// fails.
func (bk *bucket) writeProbe(ctx context.Context, isConditional bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, probeTimeout, fmt.Errorf("no answer for %v", probeTimeout))
	defer cancel()
	if err := bk.putProbe(ctx, isConditional); err != nil {
		return err
	}
	_ = bk.RemoveObject(ctx, bk.probeKey()) // the sweep reports failing deletions
	return nil
}

// hasConditions reports whether the server accepts If-None-Match, and assumes so if it does not answer.
func (bk *bucket) hasConditions(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, conditionsTimeout)
	defer cancel()
	if bk.testing.Acquire(ctx, 1) != nil {
		return true
	}
	defer bk.testing.Release(1)
	if time.Since(bk.testedAt) > conditionsInterval {
		err := bk.writeProbe(ctx, true)
		if answer := minio.ToErrorResponse(err); err == nil || answer.StatusCode != 0 {
			bk.lacksConditions = answer.StatusCode == http.StatusNotImplemented ||
				slices.Contains([]string{"NotImplemented", "InvalidArgument", "InvalidRequest"}, answer.Code)
		}
		bk.testedAt = time.Now()
	}
	return !bk.lacksConditions
}

func (bk *bucket) keyIn(cluster, bundle string, number uint32) string {
	return fmt.Sprintf("%s%s/%s/%d", bk.Prefix, cluster, bundle, number)
}

func (bk *bucket) key(p pieceID) string { return bk.keyIn(bk.cluster(), p.bundle.Id, p.number) }

// signRequest returns a presigned request that downloads the piece, or uploads it if put is set. An
// upload must have exactly the piece's bytes. If the server supports conditional writes, it cannot
// overwrite an existing object.
func (bk *bucket) signRequest(ctx context.Context, p pieceID, put bool) (*pb.SignedRequest, error) {
	method := http.MethodGet
	signed := &pb.SignedRequest{}
	headers := http.Header{}
	if put {
		method = http.MethodPut
		signed.Headers = []*pb.HttpHeader{
			{Name: "Content-Length", Value: strconv.FormatInt(p.record().StoredBytes, 10)},
			{Name: "X-Amz-Checksum-Sha256", Value: base64.StdEncoding.EncodeToString(p.record().Sha256)},
		}
		if bk.hasConditions(ctx) {
			signed.Headers = append(signed.Headers, &pb.HttpHeader{Name: "If-None-Match", Value: "*"})
		}
	} else if !bk.HasAnswered() {
		bk.hasConditions(ctx) // its probe finds the region, which is part of the signature
	}
	for _, h := range signed.Headers {
		headers.Set(h.Name, h.Value)
	}
	u, err := bk.Client().PresignHeader(ctx, method, bk.Bucket, bk.key(p), signatureTimeout, nil, headers)
	if err != nil {
		return nil, err
	}
	signed.Url = u.String()
	return signed, nil
}

// putPiece stores a piece whose digest has been checked.
func (bk *bucket) putPiece(ctx context.Context, p pieceID, data *io.SectionReader) error {
	ctx, cancel := context.WithTimeout(ctx, pieceTimeout)
	defer cancel()
	return bk.PutObject(ctx, bk.key(p), data, data.Size(), minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true})
}

func (bk *bucket) downloadPiece(ctx context.Context, p pieceID, w io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, pieceTimeout)
	defer cancel()
	body, err := bk.GetObject(ctx, bk.key(p), minio.GetObjectOptions{})
	if err != nil {
		return bk.translateMissing(ctx, bk.key(p), err)
	}
	defer body.Close()
	_, err = io.Copy(w, body)
	return err
}

// translateMissing returns errNoObject if err, the result of reading key, means that there is no such object.
// Some servers answer 403 for that if the credentials may list only a prefix, so a listing then decides.
func (bk *bucket) translateMissing(ctx context.Context, key string, err error) error {
	switch answer := minio.ToErrorResponse(err); {
	case answer.Code == "NoSuchKey":
		return errNoObject
	case answer.StatusCode != http.StatusForbidden:
		return err
	}
	isListed := false
	listErr := bk.visitObjects(ctx, minio.ListObjectsOptions{Prefix: key, Recursive: true}, func(object minio.ObjectInfo) {
		isListed = isListed || object.Key == key
	})
	if listErr == nil && !isListed {
		return errNoObject
	}
	return err
}

// adoptPiece copies a piece to this cluster's prefix from the first of clusters that has it. A copy
// is needed because the other cluster may still be running, and delete its object.
func (bk *bucket) adoptPiece(ctx context.Context, p pieceID, clusters []string) error {
	ctx, cancel := context.WithTimeout(ctx, pieceTimeout)
	defer cancel()
	for _, cluster := range clusters {
		source := bk.keyIn(cluster, p.bundle.Id, p.number)
		err := bk.CopyObject(ctx, source, bk.key(p), p.record().StoredBytes)
		if err = bk.translateMissing(ctx, source, err); !errors.Is(err, errNoObject) {
			return err
		}
	}
	return errNoObject
}

func (bk *bucket) removeObject(ctx context.Context, bundle string, number uint32) error {
	ctx, cancel := context.WithTimeout(ctx, pieceTimeout)
	defer cancel()
	return bk.RemoveObject(ctx, bk.keyIn(bk.cluster(), bundle, number))
}

// objectSizes has the sizes of stored pieces, by bundle and number.
type objectSizes map[string]map[uint32]int64

func (o objectSizes) findMissing(b *fsm.Bundle) []uint32 {
	return selectPieces(b, func(p pieceID) bool { return o[b.Id][p.number] != p.record().StoredBytes })
}

// findObjects returns the stored pieces of a bundle. A listing may lag behind, so it also checks
// the unlisted pieces directly. Pieces are uploaded in order, so it stops at the first batch in
// which all are absent.
func (bk *bucket) findObjects(ctx context.Context, b *fsm.Bundle) (objectSizes, error) {
	stored, err := bk.listObjects(ctx, b.Id+"/")
	if err != nil {
		return nil, err
	}
	if stored[b.Id] == nil {
		stored[b.Id] = map[uint32]int64{}
	}
	for unlisted := range slices.Chunk(stored.findMissing(b), requestsAtOnce) {
		sizes := make([]int64, len(unlisted))
		errs := make([]error, len(unlisted))
		var asking sync.WaitGroup
		for i, number := range unlisted {
			asking.Go(func() { sizes[i], errs[i] = bk.measureObject(ctx, pieceID{b, number}) })
		}
		asking.Wait()
		for i, number := range unlisted {
			if errs[i] == nil {
				stored[b.Id][number] = sizes[i]
			} else if !errors.Is(errs[i], errNoObject) {
				return nil, errs[i]
			}
		}
		if !slices.Contains(errs, nil) {
			break
		}
	}
	return stored, nil
}

// measureObject returns the size of a piece's object. It reads one byte, because the reply to HEAD does
// not tell a missing object from a missing bucket.
func (bk *bucket) measureObject(ctx context.Context, p pieceID) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	var firstByte minio.GetObjectOptions
	firstByte.Set("Range", "bytes=0-0")
	body, err := bk.GetObject(ctx, bk.key(p), firstByte)
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return 0, nil
	} else if err != nil {
		return 0, bk.translateMissing(ctx, bk.key(p), err)
	}
	defer body.Close()
	if _, total, isPart := strings.Cut(body.Header.Get("Content-Range"), "/"); isPart {
		_, _ = io.CopyN(io.Discard, body, 2) // so that the connection can be used again
		return strconv.ParseInt(total, 10, 64)
	}
	return body.Size, nil
}

// listObjects lists this cluster's pieces whose names begin with prefix. It ignores objects that weir did not make.
func (bk *bucket) listObjects(ctx context.Context, prefix string) (objectSizes, error) {
	own := bk.Prefix + bk.cluster() + "/"
	sizes := objectSizes{}
	err := bk.visitObjects(ctx, minio.ListObjectsOptions{Prefix: own + prefix, Recursive: true}, func(object minio.ObjectInfo) {
		match := objectName.FindStringSubmatch(strings.TrimPrefix(object.Key, own))
		if match == nil {
			return
		}
		if sizes[match[1]] == nil {
			sizes[match[1]] = map[uint32]int64{}
		}
		number, _ := strconv.ParseUint(match[2], 10, 32) // the regular expression has checked the number
		sizes[match[1]][uint32(number)] = object.Size
	})
	return sizes, err
}

// listClusters returns the names of the clusters that have objects under the prefix.
func (bk *bucket) listClusters(ctx context.Context) (names []string, err error) {
	err = bk.visitObjects(ctx, minio.ListObjectsOptions{Prefix: bk.Prefix}, func(object minio.ObjectInfo) {
		if name, ok := strings.CutSuffix(strings.TrimPrefix(object.Key, bk.Prefix), "/"); ok {
			names = append(names, name)
		}
	})
	return names, err
}

// visitObjects lists objects, and gives up if the listing stalls.
func (bk *bucket) visitObjects(ctx context.Context, o minio.ListObjectsOptions, visit func(minio.ObjectInfo)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(stallTimeout, func() { cancel(fmt.Errorf("no answer for %v", stallTimeout)) })
	defer stall.Stop()
	err := bk.VisitObjects(ctx, o, func(object minio.ObjectInfo) {
		stall.Reset(stallTimeout)
		visit(object)
	})
	return cmp.Or(context.Cause(ctx), err)
}
