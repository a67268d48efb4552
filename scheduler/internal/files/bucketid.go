package files

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/minio/minio-go/v7"
)

// The nodes' settings do not show whether they use the same bucket: one server can have several
// addresses, and two servers can have buckets of one name. So a bucket has an object with random
// content, from which each node derives the id that it reports.

// maxIDObjectBytes limits how much of that object a node reads.
const maxIDObjectBytes = 64

func (bk *bucket) idKey() string { return bk.Prefix + bk.cluster() + "/.id" }

// readID returns the bucket's id. If the bucket has none, it stores one and returns "": another node
// may be storing one too, so only a later call can tell which has remained.
func (bk *bucket) readID(ctx context.Context) (string, error) {
	if bk.cluster() == "" {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	body, err := bk.GetObject(ctx, bk.idKey(), minio.GetObjectOptions{})
	if errors.Is(bk.translateMissing(ctx, bk.idKey(), err), errNoObject) {
		text := strings.NewReader(rand.Text())
		err = bk.PutObject(ctx, bk.idKey(), text, text.Size(), minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true})
		return "", err
	}
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(io.LimitReader(body, maxIDObjectBytes))
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(text)), nil
}
