package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// S3Scheme begins the name of a place in a bucket.
const S3Scheme = "s3://"

// S3 is a Store backed by a prefix in a bucket. It is not safe for concurrent use.
type S3 struct {
	client         *minio.Client
	options        minio.Options
	host           string
	bucket, prefix string // the prefix is empty or ends with a slash
	unconditional  bool   // the server has no conditional writes
}

// S3Options configures access to a bucket. Empty fields default to the settings of AWS's own tools.
type S3Options struct {
	Endpoint   string
	Addressing string // auto, path or virtual
	Role       bool   // use the keys of the machine's or container's role
}

var addressingStyles = map[string]minio.BucketLookupType{"auto": minio.BucketLookupAuto, "path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS}

// OpenS3 opens s3://BUCKET/PREFIX. It makes no connection to the server.
func OpenS3(place string, o S3Options) (*S3, error) {
	bucket, prefix, _ := strings.Cut(strings.TrimPrefix(place, S3Scheme), "/")
	if err := s3utils.CheckValidBucketName(bucket); err != nil {
		return nil, fmt.Errorf("%s: %w: use s3://BUCKET/PREFIX", place, err)
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	config, err := loadAWSConfig()
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(cmp.Or(o.Endpoint, config.serviceEndpoint("s3"), "https://s3.amazonaws.com"))
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return nil, errors.New("--s3-endpoint, or the endpoint in the AWS settings: use https://HOST or https://HOST:PORT; SSL_CERT_FILE names a CA of your own")
	}
	style, ok := addressingStyles[cmp.Or(o.Addressing, config.profileValue("s3/addressing_style"), "auto")]
	if !ok {
		return nil, errors.New("--s3-addressing, or addressing_style in the AWS settings: use auto, path or virtual")
	}
	findKeys := storedKeys
	if o.Role {
		findKeys = config.roleKeys
	}
	s := &S3{host: u.Host, bucket: bucket, prefix: prefix, options: minio.Options{Secure: true, Region: config.region(), BucketLookup: style, MaxRetries: 3}}
	if s.options.Creds, err = findKeys(); err != nil {
		return nil, err
	}
	if s.client, err = minio.New(s.host, &s.options); err != nil {
		return nil, fmt.Errorf("--s3-endpoint: %w", err)
	}
	return s, nil
}

// followRegion switches to the bucket's region if err names a different one, and reports whether it did.
func (s *S3) followRegion(err error) bool {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	if answer.Region == "" || answer.Region == s.options.Region {
		return false
	}
	s.options.Region = answer.Region
	client, err := minio.New(s.host, &s.options)
	if err == nil {
		s.client = client
	}
	return err == nil
}

// List implements Store.
func (s *S3) List(ctx context.Context) ([]string, error) {
	names, err := s.listObjects(ctx)
	if s.followRegion(err) {
		return s.listObjects(ctx)
	}
	return names, err
}

func (s *S3) listObjects(ctx context.Context) (names []string, err error) {
	for object := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix}) {
		if object.Err != nil {
			return nil, object.Err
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
	if !s.unconditional {
		err := s.putIfAbsent(ctx, name, file, size, o)
		answer := minio.ToErrorResponse(err)
		s.unconditional = answer.StatusCode == http.StatusNotImplemented || answer.Code == "NotImplemented"
		if !s.unconditional && answer.StatusCode != http.StatusBadRequest { // which some servers answer instead
			return err
		}
	}
	// Two agents may now both find the name free. One whole snapshot then replaces another.
	names, err := s.List(ctx)
	if err != nil {
		return err
	}
	if slices.Contains(names, name) {
		return ErrExists
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err = s.client.PutObject(ctx, s.bucket, s.prefix+name, file, size, o)
	return err
}

// putIfAbsent makes a conditional write. The client repeats a request whose answer is lost: if the
// name is taken then, the earlier request has arrived.
func (s *S3) putIfAbsent(ctx context.Context, name string, file io.Reader, size int64, o minio.PutObjectOptions) error {
	var sent atomic.Int32
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaderField: func(key string, _ []string) {
		if strings.EqualFold(key, "If-None-Match") {
			sent.Add(1)
		}
	}})
	o.SetMatchETagExcept("*")
	_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, file, size, o)
	switch {
	case minio.ToErrorResponse(err).StatusCode != http.StatusPreconditionFailed:
		return err
	case sent.Load() > 1:
		return nil
	}
	return ErrExists
}

// Download copies an object to w. It gives up if the transfer stalls.
func (s *S3) Download(ctx context.Context, name string, w io.Writer) error {
	return callWithDeadline(ctx, stallTimeout, func(error) {}, func(ctx context.Context, extend func()) error {
		body, _, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, s.prefix+name, minio.GetObjectOptions{})
		if s.followRegion(err) {
			body, _, _, err = minio.Core{Client: s.client}.GetObject(ctx, s.bucket, s.prefix+name, minio.GetObjectOptions{})
		}
		if err != nil {
			return err
		}
		defer body.Close()
		_, err = io.Copy(watchedWriter{w, extend}, body)
		return err
	})
}

// Remove implements Store.
func (s *S3) Remove(ctx context.Context, name string) error {
	return s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
}

// Location implements Store.
func (s *S3) Location(name string) string { return S3Scheme + s.bucket + "/" + s.prefix + name }
