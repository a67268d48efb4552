package caches

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// emptyCacheTime is the time of a cache's directory until a job writes to it. It is older than all sources,
// so that make does not take an empty node_modules for up to date.
var emptyCacheTime = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)

// storesByContent are the cache directories of tools that look files up by content or version, not
// by time. Their files do not count as build outputs, so they never make a source count as changed,
// whichever job has filled them.
var storesByContent = []string{
	"go-build", "go/pkg/mod", "go/pkg/sumdb", ".npm", "_cacache", ".cache/yarn", "pnpm/store", ".cache/pip", ".cache/uv",
	".cargo/registry", ".cargo/git", "cargo/registry", "cargo/git", ".m2/repository", ".m2/wrapper", ".gradle",
	".ccache", ".cache/ccache", ".cache/sccache",
}

// cargoBookkeeping are the files that cargo changes beside its stores.
var cargoBookkeeping = []string{".global-cache", ".package-cache", ".package-cache-mutate"}

func isStoreByContent(dir string) bool {
	return slices.ContainsFunc(storesByContent, func(store string) bool { return strings.Contains("/"+dir+"/", "/"+store+"/") })
}

// deliberateLead is how far in the future a file outside the checkout must be dated for that time
// to count as deliberate and be left alone. Bazel dates its own installation ten years ahead, and
// refuses to start if that time has changed.
const deliberateLead = 5 * 365 * 24 * time.Hour

// walkCache is tree.Walk for a copy of a cache. It also says whether each file is an output.
func walkCache(dir string, p cachePath, visit func(dir tree.Dir, name string, stat tree.Stat, isOutput bool) error) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	top := cmp.Or(p.inCheckout, p.path)
	store := ""
	if isStoreByContent(top) {
		store = "."
	}
	deliberate := time.Now().Add(deliberateLead).UnixNano()
	return tree.Walk(root, func(dir tree.Dir, name string, stat tree.Stat) error {
		isInStore := store == "." || (store != "" && jobtree.IsWithin(name, store))
		if p.inCheckout != "" {
			return visit(dir, name, stat, !isInStore && stat.Modified != emptyCacheTime.UnixNano())
		}
		if !isInStore && stat.Mode.IsDir() && isStoreByContent(path.Join(top, name)) {
			store = name
		}
		isBuiltFile := !isInStore && !stat.Mode.IsDir() && stat.Modified < deliberate
		isOutput := isBuiltFile && !slices.Contains(cargoBookkeeping, path.Base(name))
		return visit(dir, name, stat, isOutput)
	})
}

// scanContents reads the names and times of a copy's files, but none of their content. last may be nil.
func scanContents(dir string, p cachePath, last *dirstore.Contents) (*dirstore.Contents, error) {
	c := &dirstore.Contents{Files: -1}
	all := sha256.New()
	outputs := sha256.New()
	now := time.Now().UnixNano()
	linked := map[uint64]bool{}
	var line []byte
	err := walkCache(dir, p, func(_ tree.Dir, name string, s tree.Stat, isOutput bool) error {
		if s.Mode.IsDir() {
			// Ignore a directory's size and ctime, which change when it is moved or the job's own
			// files are laid into it.
			s.Size = 0
			s.Changed = 0
		}
		c.Files++
		if s.Mode.IsRegular() && !linked[s.Inode] {
			c.Bytes += s.Size
			if s.Links > 1 {
				linked[s.Inode] = true
			}
		}
		line = append(append(line[:0], name...), 0)
		for _, n := range [...]int64{int64(s.Mode), int64(s.UID), int64(s.GID), s.Size, s.Modified, s.Changed} {
			line = binary.AppendVarint(line, n)
		}
		all.Write(line)
		if s.Modified <= now || isOutput {
			c.Newest = max(c.Newest, s.Modified)
		}
		if isOutput {
			outputs.Write(line)
			c.NewestOutput = max(c.NewestOutput, s.Modified, 1)
			if last != nil && !s.Mode.IsDir() && s.Modified > last.NewestOutput {
				c.FirstWrite = min(cmp.Or(c.FirstWrite, s.Modified), s.Modified)
			}
		}
		return nil
	})
	c.Fingerprint = fmt.Sprintf("%.16x", all.Sum(nil))
	c.OutputFingerprint = fmt.Sprintf("%.16x", outputs.Sum(nil))
	return c, err
}
