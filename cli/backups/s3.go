package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// S3Scheme begins the name of a place in a bucket.
const S3Scheme = "s3://"

// S3 is a prefix in a bucket as a Store.
type S3 struct {
	client         *minio.Client
	bucket, prefix string // the prefix is empty or ends with a slash
}

// OpenS3 opens s3://BUCKET/PREFIX on a server; an empty endpoint means Amazon's. Keys come from the
// environment or the credentials file, under the names that AWS's own tools use. It makes no connection.
func OpenS3(place, endpoint string) (*S3, error) {
	bucket, prefix, _ := strings.Cut(strings.TrimPrefix(place, S3Scheme), "/")
	if err := s3utils.CheckValidBucketName(bucket); err != nil {
		return nil, fmt.Errorf("--to: %w: use s3://BUCKET/PREFIX", err)
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	u, err := url.Parse(cmp.Or(endpoint, "https://s3.amazonaws.com"))
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return nil, errors.New("--s3-endpoint: use https://HOST or https://HOST:PORT; SSL_CERT_FILE names a CA of your own")
	}
	keys := credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}})
	if found, err := keys.GetWithContext(nil); err != nil || found.AccessKeyID == "" || found.SecretAccessKey == "" {
		return nil, errors.New("there are no keys for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE")
	}
	client, err := minio.New(u.Host, &minio.Options{Creds: keys, Secure: true, Region: os.Getenv("AWS_REGION"), MaxRetries: 3})
	if err != nil {
		return nil, fmt.Errorf("--s3-endpoint: %w", err)
	}
	return &S3{client, bucket, prefix}, nil
}

// List implements Store.
func (s *S3) List(ctx context.Context) (names []string, err error) {
	for object := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix}) {
		if object.Err != nil {
			return nil, fmt.Errorf("list snapshots in %s: %w", s.Place(""), object.Err)
		}
		if !strings.HasSuffix(object.Key, "/") {
			names = append(names, strings.TrimPrefix(object.Key, s.prefix))
		}
	}
	return names, ctx.Err()
}

// Put implements Store. One request stores the whole file or nothing, and leaves no parts behind.
func (s *S3) Put(ctx context.Context, name string, file io.ReadSeeker, size int64) error {
	o := minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true}
	o.SetMatchETagExcept("*")
	_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, file, size, o)
	if minio.ToErrorResponse(err).StatusCode == http.StatusPreconditionFailed {
		return ErrExists
	}
	return err
}

// Remove implements Store.
func (s *S3) Remove(ctx context.Context, name string) error {
	return s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
}

// Place implements Store.
func (s *S3) Place(name string) string { return S3Scheme + s.bucket + "/" + s.prefix + name }
