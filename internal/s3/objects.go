package s3

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/minio/minio-go/v7"
)

// Object is the answer to GetObject. The caller must close it.
type Object struct {
	io.ReadCloser
	Size   int64
	Header http.Header
}

// GetObject begins to download an object. Keys include the prefix, here and in the other methods.
func (p *Place) GetObject(ctx context.Context, key string, o minio.GetObjectOptions) (object Object, err error) {
	err = p.Call(func(c *minio.Client) error {
		body, info, header, err := minio.Core{Client: c}.GetObject(ctx, p.Bucket, key, o)
		object = Object{body, info.Size, header}
		return err
	})
	return object, err
}

// PutObject stores data from its start.
func (p *Place) PutObject(ctx context.Context, key string, data io.ReadSeeker, size int64, o minio.PutObjectOptions) error {
	return p.Call(func(c *minio.Client) error {
		if _, err := data.Seek(0, io.SeekStart); err != nil {
			return err
		}
		reply, err := c.PutObject(ctx, p.Bucket, key, data, size, o)
		if err != nil {
			return err
		}
		return p.ConfirmWrite(ctx, key, size, reply)
	})
}

// CopyObject copies an object of a known size within the bucket.
func (p *Place) CopyObject(ctx context.Context, from, to string, size int64) error {
	return p.Call(func(c *minio.Client) error {
		reply, err := c.CopyObject(ctx, minio.CopyDestOptions{Bucket: p.Bucket, Object: to}, minio.CopySrcOptions{Bucket: p.Bucket, Object: from})
		if err != nil {
			return err
		}
		return p.ConfirmWrite(ctx, to, size, reply)
	})
}

// ConfirmWrite returns an error unless a write that got a successful reply has stored its object. A filter in
// front of the server may answer with a web page and status 200. So if the reply has no ETag, a HEAD must find
// the object with its size.
func (p *Place) ConfirmWrite(ctx context.Context, key string, size int64, reply minio.UploadInfo) error {
	if reply.ETag != "" {
		return nil
	}
	found, err := p.Client().StatObject(ctx, p.Bucket, key, minio.StatObjectOptions{})
	if err == nil && found.Size != size {
		err = fmt.Errorf("it has %d bytes instead of %d", found.Size, size)
	}
	if err != nil {
		// Not %w: callers would take the answer to the HEAD for the answer to their write.
		return fmt.Errorf("the reply to the upload has no ETag, and the object cannot be confirmed (%v): "+
			"look for a proxy or filter in front of the S3 server, and allow s3:GetObject", err)
	}
	return nil
}

// RemoveObject deletes an object.
func (p *Place) RemoveObject(ctx context.Context, key string) error {
	return p.Call(func(c *minio.Client) error { return c.RemoveObject(ctx, p.Bucket, key, minio.RemoveObjectOptions{}) })
}

// VisitObjects calls visit for each object of a listing.
func (p *Place) VisitObjects(ctx context.Context, o minio.ListObjectsOptions, visit func(minio.ObjectInfo)) error {
	return p.Call(func(c *minio.Client) error {
		for object := range c.ListObjectsIter(ctx, p.Bucket, o) {
			if object.Err != nil {
				return object.Err
			}
			o.StartAfter = object.Key // a repeated listing must not visit it again
			visit(object)
		}
		return ctx.Err()
	})
}
