//go:build linux

package fetch

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// partialSuffix ends the name of a layer that is being downloaded.
const partialSuffix = ".partial"

// maxSharedStall is how long a job waits for another job's download that makes no progress.
const maxSharedStall = 3 * time.Second

// freeSpacePerLayer is a factor: a layer is cached only if the disk has this many times the layer's
// size free. Unpacked images and jobs need the space more.
const freeSpacePerLayer = 10

// LayerCache keeps downloaded layers, so that a layer which several images share is downloaded only
// once.
//
// A digest is no secret, and anybody can write a manifest that names one. So a layer is kept under
// the host that sent it, and is used only if that host would send it again, from the job's
// repository and for the job's login.
//
// In the names of this file, a kept layer is a cached one.
type LayerCache struct {
	dir   string
	limit int64

	mu   sync.Mutex
	busy map[string]chan struct{} // by file: closed when its download has ended
}

// OpenLayerCache opens a directory for at most limit bytes of layers, and removes unfinished ones.
func OpenLayerCache(dir string, limit int64) (*LayerCache, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open the directory of layers: %w", err)
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), partialSuffix) {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return &LayerCache{dir: dir, limit: limit, busy: map[string]chan struct{}{}}, err
}

// openLayer returns the cached copy of the layer that d would download. If there is no usable copy,
// it returns the download, and caches its content if possible.
func (c *LayerCache) openLayer(d *download) io.ReadCloser {
	if d.size > c.limit {
		return d
	}
	host := sha256.Sum256([]byte(d.from.ref.Context().RegistryStr()))
	file := filepath.Join(c.dir, fmt.Sprintf("%x-%s", host[:16], d.digest.Hex))
	release := c.lockDownload(d.ctx, file, d.from.log)
	if release == nil {
		return d
	}
	if _, err := os.Stat(file); err == nil {
		release()
		kept := openIntact(file, d.digest.Hex)
		switch {
		// The copy is damaged. Once it is removed, the next call downloads the layer and caches it again.
		case kept == nil && os.Remove(file) == nil:
			return c.openLayer(d)
		case kept == nil: // The damaged copy cannot be removed.
			return d
		case !d.from.grantsBlob(d.ctx, d.digest, kept):
			// grantsBlob has asked the registry for the layer's first bytes, in vain. The download will fail with
			// the registry's reason, or succeed if the registry only cannot send a part of a layer.
			_ = kept.Close() // the file was only read
			return d
		}
		_ = os.Chtimes(file, time.Time{}, time.Now()) // if this fails, the layer is only pruned early
		return kept
	}

	// The layer is not cached yet.
	if disk, err := osfile.StatDisk(c.dir); err == nil && d.size > disk.Free/freeSpacePerLayer {
		release()
		return d
	}
	partial, err := os.OpenFile(file+partialSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil { // The image can be fetched without caching the layer.
		release()
		return d
	}
	return &keptDownload{download: d, cache: c, file: file, partial: partial, release: release}
}

// lockDownload waits until no other job is downloading to file, and locks the file until release is
// called. It returns nil if the other download stalls or ctx ends.
func (c *LayerCache) lockDownload(ctx context.Context, file string, log io.Writer) (release func()) {
	tick := time.Tick(maxSharedStall)
	for seen := int64(0); ; { // seen is how many bytes the other download had at the last tick.
		c.mu.Lock()
		done := c.busy[file]
		if done == nil {
			done = make(chan struct{})
			c.busy[file] = done
			c.mu.Unlock()
			return sync.OnceFunc(func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				delete(c.busy, file)
				close(done)
			})
		}
		c.mu.Unlock()
		select {
		case <-done:
		case <-tick:
			info, err := os.Stat(file + partialSuffix)
			if err != nil || info.Size() == seen {
				return nil
			}
			if seen == 0 {
				fmt.Fprintln(log, "waiting for a layer that another job is downloading")
			}
			seen = info.Size()
		case <-ctx.Done():
			return nil
		}
	}
}

// openIntact opens a file if its content has the given SHA-256 digest, and otherwise returns nil.
// Cached files are not synced, so a crash can damage them.
func openIntact(name, digest string) *os.File {
	file, err := os.Open(name)
	if err != nil {
		return nil
	}
	sum := sha256.New()
	if _, err = io.Copy(sum, file); err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil || hex.EncodeToString(sum.Sum(nil)) != digest {
		_ = file.Close() // the file was only read
		return nil
	}
	return file
}

// keptDownload is a download that goes into the cache too.
type keptDownload struct {
	*download
	cache    *LayerCache
	file     string
	partial  *os.File
	writeErr error
	release  func()
}

func (k *keptDownload) Read(p []byte) (int, error) {
	n, err := k.download.Read(p)
	if k.writeErr == nil {
		_, k.writeErr = k.partial.Write(p[:n])
	}
	return n, err
}

// Close keeps the layer if it is complete. A failure to keep it only costs another download.
func (k *keptDownload) Close() error {
	if k.partial == nil {
		return nil
	}
	defer k.release()
	// verifyDigest returns io.EOF if the digest matches, since it also gives Read its last result.
	isComplete := errors.Join(k.writeErr, k.partial.Close()) == nil && k.offset == k.size && errors.Is(k.verifyDigest(), io.EOF)
	k.partial = nil
	if isComplete && os.Rename(k.file+partialSuffix, k.file) == nil {
		_ = k.cache.removeOldest(func(_ fs.FileInfo, total int64) bool { return total > k.cache.limit })
	} else {
		_ = os.Remove(k.file + partialSuffix)
	}
	return k.download.Close()
}

// unpackWithoutCache retries an image that did not fit on the disk. It empties dir and the layer
// cache, and unpacks the image again without caching its layers.
func unpackWithoutCache(ctx context.Context, img resumableImage, dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	if err := errors.Join(err, img.from.layers.removeOldest(func(fs.FileInfo, int64) bool { return true })); err != nil {
		return err
	}
	img.from.layers = nil
	return unpackImage(ctx, img, dir)
}

// PruneUntil removes layers that were last used before the given time, the oldest first, until
// enough returns true.
func (c *LayerCache) PruneUntil(enough func() bool, before time.Time) error {
	return c.removeOldest(func(oldest fs.FileInfo, _ int64) bool { return oldest.ModTime().Before(before) && !enough() })
}

// removeOldest removes layers, the least recently used first, until shouldRemove returns false.
// total is the size in bytes of all remaining layers. A job that is reading a removed layer can
// still finish.
func (c *LayerCache) removeOldest(shouldRemove func(oldest fs.FileInfo, total int64) bool) error {
	entries, err := os.ReadDir(c.dir)
	if err != nil {
		return err
	}
	var layers []fs.FileInfo
	var total int64
	for _, e := range entries {
		if info, err := e.Info(); err == nil && !strings.HasSuffix(e.Name(), partialSuffix) {
			layers = append(layers, info)
			total += info.Size()
		}
	}
	slices.SortFunc(layers, func(a, b fs.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	for _, layer := range layers {
		if !shouldRemove(layer, total) {
			break
		}
		if err := os.Remove(filepath.Join(c.dir, layer.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		total -= layer.Size()
	}
	return nil
}
