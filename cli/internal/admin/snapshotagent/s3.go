package snapshotagent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"

	"github.com/weirbuild/weir/internal/s3"
)

// S3 is a Store backed by a prefix in a bucket. Only ReadStart is safe for concurrent use.
type S3 struct {
	*s3.Place
	unconditional bool // the server has no conditional writes
}

// OpenS3 opens s3://BUCKET/PREFIX. It makes no connection to the server.
func OpenS3(name string, o s3.Options) (*S3, error) {
	place, err := s3.Open(name, o)
	if err != nil {
		return nil, err
	}
	return &S3{Place: place}, nil
}

// List implements Store.
func (s *S3) List(ctx context.Context) (names []string, err error) {
	err = s.VisitObjects(ctx, minio.ListObjectsOptions{Prefix: s.Prefix}, func(object minio.ObjectInfo) {
		if !strings.HasSuffix(object.Key, "/") {
			names = append(names, strings.TrimPrefix(object.Key, s.Prefix))
		}
	})
	if err != nil {
		return nil, err
	}
	return names, nil
}

// Put implements Store. One request stores the whole file or nothing, and leaves no parts behind.
func (s *S3) Put(ctx context.Context, name string, file io.ReadSeeker, size int64) error {
	o := minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true}
	if !s.unconditional {
		err := s.putIfAbsent(ctx, name, file, size, o)
		answer := minio.ToErrorResponse(err)
		s.unconditional = answer.StatusCode == http.StatusNotImplemented || answer.Code == "NotImplemented"
		// Fall back to a plain write after status 400 too: some servers send that instead of 501.
		if !s.unconditional && answer.StatusCode != http.StatusBadRequest {
			return err
		}
	}
	// Without conditional writes, two agents may both find the name free. That is harmless: one
	// complete snapshot then replaces the other.
	names, err := s.List(ctx)
	if err != nil {
		return err
	}
	if slices.Contains(names, name) {
		return ErrExists
	}
	return s.PutObject(ctx, s.Prefix+name, file, size, o)
}

// putIfAbsent stores an object only if its name is free. The S3 client repeats a request whose
// answer is lost. If a repeated request finds the name taken, putIfAbsent assumes that the earlier
// request arrived, and reports success.
func (s *S3) putIfAbsent(ctx context.Context, name string, file io.Reader, size int64, o minio.PutObjectOptions) error {
	var sent atomic.Int32
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaderField: func(key string, _ []string) {
		if strings.EqualFold(key, "If-None-Match") {
			sent.Add(1)
		}
	}})
	o.SetMatchETagExcept("*")
	// Call would count a request to the wrong region as sent. An earlier listing has found the region.
	reply, err := s.Client().PutObject(ctx, s.Bucket, s.Prefix+name, file, size, o)
	switch {
	case err == nil:
		return s.ConfirmWrite(ctx, s.Prefix+name, size, reply)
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
		body, err := s.GetObject(ctx, s.Prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		_, err = io.Copy(watchedWriter{w, extend}, body)
		return err
	})
}

// MayBeNoObject reports whether an error may mean that the object does not exist. Credentials for the prefix
// weir/ are denied the object weir, whether or not there is one.
func MayBeNoObject(err error) bool {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	return answer.Code == "NoSuchKey" || answer.Code == "AccessDenied"
}

// ReadStart implements Archive.
func (s *S3) ReadStart(ctx context.Context, name string, limit int) ([]byte, error) {
	var o minio.GetObjectOptions
	o.Set("Range", fmt.Sprintf("bytes=0-%d", limit-1))
	body, err := s.GetObject(ctx, s.Prefix+name, o)
	switch {
	case minio.ToErrorResponse(err).Code == "NoSuchKey":
		return nil, fs.ErrNotExist
	case minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable: // the object is empty
		return nil, nil
	case err != nil:
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, int64(limit)))
}

// Upload stores a file under a name that must be free, or returns ErrExists. It gives up if the transfer stalls.
func (s *S3) Upload(ctx context.Context, name string, file File, size int64) error {
	return callWithDeadline(ctx, stallTimeout, func(error) {}, func(ctx context.Context, extend func()) error {
		// List first: that finds the bucket's region, and some servers ignore the condition of Put.
		names, err := s.List(ctx)
		if err != nil {
			return err
		}
		if slices.Contains(names, name) {
			return ErrExists
		}
		return s.Put(ctx, name, watchedFile{file, extend}, size)
	})
}

// Remove implements Store.
func (s *S3) Remove(ctx context.Context, name string) error {
	return s.RemoveObject(ctx, s.Prefix+name)
}

// Location implements Store.
func (s *S3) Location(name string) string { return s3.Scheme + s.Bucket + "/" + s.Prefix + name }
