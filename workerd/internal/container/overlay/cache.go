//go:build linux

package overlay

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/workerd/internal/container/layerstore"
	"github.com/weirbuild/weir/workerd/internal/container/tree"
)

// maxCacheLayers is the number of layers at which a cache is merged into one.
const maxCacheLayers = 16

// cacheDraft is a private copy of a cache: a new layer above the newest version.
type cacheDraft struct {
	cache   *layerstore.Cache
	name    string
	version int
	below   []string
	*mount
}

func (d *cacheDraft) Dir() string {
	if len(d.below) == 0 {
		return d.upper
	}
	return d.merged
}

func (d *cacheDraft) Commit() error {
	layer, below, err := d.finalizeLayers()
	if err == nil {
		_, err = d.cache.Publish(d.name, d.version, layer, below)
	}
	if err != nil {
		err = fmt.Errorf("keep cache %s: %w", d.name, err)
	}
	return errors.Join(err, d.Discard())
}

// finalizeLayers unmounts the draft and returns the layers of the cache's new version. These are
// the new layer and those below it or, from maxCacheLayers on, one merged copy of them all.
func (d *cacheDraft) finalizeLayers() (layer string, below []string, err error) {
	if len(d.below) < maxCacheLayers {
		return d.upper, d.below, d.unmount()
	}
	flat := filepath.Join(d.dir, "flat")
	if err := os.Mkdir(flat, 0o700); err != nil {
		return "", nil, err
	}
	if err := tree.Copy(d.merged, flat, nil); err != nil {
		return "", nil, err
	}
	return flat, nil, d.unmount()
}

func (d *cacheDraft) Discard() error { return errors.Join(d.cleanUp(), d.cache.Release()) }
