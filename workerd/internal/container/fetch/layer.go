//go:build linux

package fetch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"net/url"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
)

// resumableImage is an image whose downloads continue after a connection breaks.
type resumableImage struct {
	v1.Image
	ctx  context.Context
	from *registry

	tagDigest v1.Hash // of the index or manifest that the reference named
}

func (r resumableImage) Layers() ([]v1.Layer, error) {
	layers, err := r.Image.Layers()
	for i, l := range layers {
		if err == nil {
			layers[i], err = partial.CompressedToLayer(resumableLayer{l, r})
		}
	}
	return layers, err
}

type resumableLayer struct {
	v1.Layer
	of resumableImage
}

func (l resumableLayer) Compressed() (io.ReadCloser, error) {
	digest, err := l.Digest()
	if err != nil {
		return nil, err
	}
	size, err := l.Size()
	if err != nil {
		return nil, err
	}
	if digest.Algorithm != "sha256" {
		return nil, fmt.Errorf("layer %s: unsupported digest algorithm", digest)
	}
	d := &download{ctx: l.of.ctx, from: l.of.from, digest: digest, size: size, sum: sha256.New()}
	if d.from.layers == nil {
		return d, nil
	}
	return d.from.layers.openLayer(d), nil
}

// download reads a layer, with as many requests as necessary.
type download struct {
	ctx    context.Context
	from   *registry
	digest v1.Hash
	size   int64
	offset int64         // bytes read so far
	sum    hash.Hash     // hash of the bytes read so far
	body   io.ReadCloser // of the current request; nil: none
}

func (d *download) Read(p []byte) (n int, err error) {
	if d.offset == d.size {
		return 0, d.verifyDigest()
	}
	p = p[:min(int64(len(p)), d.size-d.offset)]
	err = d.from.wait.retryRequest(d.ctx, d.from.log, func(context.Context) (err error) {
		n, err = d.readChunk(p)
		return err
	})
	d.offset += int64(n)
	d.sum.Write(p[:n])
	return n, err
}

// readChunk reads more of the layer. If a read returns both data and an error, it returns the data
// and leaves the error to the next call.
func (d *download) readChunk(p []byte) (int, error) {
	if d.body == nil {
		if err := d.requestRemainder(); err != nil {
			return 0, err
		}
	}
	n, err := d.body.Read(p)
	if n > 0 || err == nil {
		return n, nil
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	_ = d.Close() // download.Close never fails
	return 0, d.from.outageError(fmt.Errorf("the connection ended after %d of the %d bytes of a layer: %w", d.offset, d.size, err))
}

// requestRemainder requests the missing bytes, first from the image's source, then from its alternative.
func (d *download) requestRemainder() (err error) {
	if d.body, err = d.from.openBlob(d.ctx, d.digest, d.offset, d.size); err == nil || d.from.alternative == nil {
		return err
	}
	other, fault := d.from.alternative(d.ctx)
	if fault == nil {
		d.body, fault = other.openBlob(d.ctx, d.digest, d.offset, d.size)
	}
	if fault != nil {
		return chooseLayerError(err, fault)
	}
	other.wait = d.from.wait
	d.from = other
	return nil
}

// verifyDigest returns the error with which a complete download ends: io.EOF if its content matches the digest.
func (d *download) verifyDigest() error {
	if hex.EncodeToString(d.sum.Sum(nil)) != d.digest.Hex {
		return fmt.Errorf("layer %s: %s sent content that does not match the digest", d.digest, d.from.serviceName())
	}
	return io.EOF
}

func (d *download) Close() error {
	if d.body != nil {
		_ = d.body.Close() // an error here does not affect the bytes already read
	}
	d.body = nil
	return nil
}

func (r *registry) blobURL(digest v1.Hash) string {
	repo := r.ref.Context()
	page := url.URL{Scheme: repo.Scheme(), Host: repo.RegistryStr(), Path: "/v2/" + repo.RepositoryStr() + "/blobs/" + digest.String()}
	return page.String()
}

// grantsBlob reports whether this login may download a cached blob from the repository. It requests
// the blob's first bytes and compares them with kept. An HTTP status alone proves nothing: some
// registries answer HEAD for every blob that they have, and others redirect to a sign-in page.
func (r *registry) grantsBlob(ctx context.Context, digest v1.Hash, kept io.ReaderAt) bool {
	want := make([]byte, 4096)
	n, _ := kept.ReadAt(want, 0) // the blob may be shorter than the buffer
	ask, err := http.NewRequestWithContext(ctx, http.MethodGet, r.blobURL(digest), nil)
	if err != nil || n == 0 {
		return false
	}
	ask.Header.Set("Accept-Encoding", "identity")
	ask.Header.Set("Range", fmt.Sprintf("bytes=0-%d", n-1))
	answer, err := (&http.Client{Transport: r.transport, CheckRedirect: checkRedirect}).Do(ask)
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	got := make([]byte, n)
	_, err = io.ReadFull(answer.Body, got)
	isGranted := answer.StatusCode == http.StatusOK || answer.StatusCode == http.StatusPartialContent
	return err == nil && isGranted && bytes.Equal(got, want[:n])
}

// openBlob requests a blob from an offset on.
func (r *registry) openBlob(ctx context.Context, digest v1.Hash, from, size int64) (io.ReadCloser, error) {
	ask, err := http.NewRequestWithContext(ctx, http.MethodGet, r.blobURL(digest), nil)
	if err != nil {
		return nil, err
	}
	ask.Header.Set("Accept-Encoding", "identity") // the digest is of the bytes as they are stored
	if from > 0 {
		ask.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", from, size-1)) // some registries need both ends
	}
	answer, err := (&http.Client{Transport: r.transport, CheckRedirect: checkRedirect}).Do(ask)
	if err != nil {
		return nil, r.classifyError(withoutURL(err))
	}
	err = transport.CheckError(answer, http.StatusOK, http.StatusPartialContent)
	switch {
	case err != nil || answer.StatusCode != http.StatusOK: // The request has failed, or the answer has just the range.
	case answer.ContentLength >= 0 && answer.ContentLength < size: // such as a page about maintenance
		err = fmt.Errorf("it answered with %d bytes in place of a layer of %d", answer.ContentLength, size)
	default: // the registry ignores the range and sends everything
		_, err = io.CopyN(io.Discard, answer.Body, from)
	}
	if err != nil {
		_ = answer.Body.Close() // report err, not an error of Close
		return nil, r.classifyError(err)
	}
	return answer.Body, nil
}

// withoutURL removes the URL from an error, because the URL may contain a signature that gives
// access to the layer.
func withoutURL(err error) error {
	if at, ok := errors.AsType[*url.Error](err); ok {
		return at.Err
	}
	return err
}
