package gitexport

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"

	"github.com/weirbuild/weir/proto/layers"
)

// writeIndex updates an export whose history has not changed.
func (x *export) writeIndex(ctx context.Context, index []string) error {
	if err := x.writeFiles(layers.IndexDir); err != nil {
		return err
	}
	return x.addObjects(ctx, listIndexObjects(index))
}

// writeWithHistory updates the whole export: its commits, refs and configuration as well as its
// index.
func (x *export) writeWithHistory(ctx context.Context, index, shallow []string) error {
	h, err := x.selectHistory(ctx, shallow)
	if err != nil {
		return err
	}
	if x.fetchesObjects() {
		x.fetchMissingObjects(ctx, h)
	}
	indexFiles := x.files
	for {
		x.files = maps.Clone(indexFiles)
		if err := x.writeHistory(ctx, h, index); !errors.Is(err, errPackTooLarge) {
			return err
		}
		x.scope = x.scope.narrow(x.addedFiles)
	}
}

func (x *export) writeHistory(ctx context.Context, h *history, index []string) error {
	objects, err := x.listHistoryObjects(ctx, h)
	if err == nil && x.hasTooManyPacks() {
		err = x.removeOldPacks()
	}
	if err != nil {
		return err
	}
	x.addRefs(h)
	x.addOtherRefs(h)
	x.addConfig()
	if objects.isPartial {
		x.addMissingRemote()
	}
	if err := x.writeFiles("."); err != nil {
		return err
	}
	objects.ids = append(objects.ids, listIndexObjects(index)...)
	return x.updateObjects(ctx, objects)
}

// writeFiles writes x.files to the export. It removes all other files under
// the directory named by replaced.
func (x *export) writeFiles(replaced string) error {
	for _, dir := range []string{packDir, "hooks", "refs/heads", "refs/tags"} {
		if err := os.MkdirAll(filepath.Join(x.to, dir), 0o700); err != nil {
			return err
		}
	}
	if err := x.removeOthers(replaced); err != nil {
		return err
	}
	for name, content := range x.files {
		if err := writeIfChanged(filepath.Join(x.to, filepath.FromSlash(name)), content); err != nil {
			return err
		}
	}
	return nil
}

// writeIfChanged writes a file unless it already has that content. An untouched file need not be
// read again by the next upload.
func writeIfChanged(file string, content []byte) error {
	if old, err := os.ReadFile(file); err == nil && bytes.Equal(old, content) {
		return nil
	}
	return errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, content, 0o600))
}

// removeOthers removes the files under top that are left from earlier exports, such as the ref of
// another branch.
func (x *export) removeOthers(top string) error {
	isWanted := map[string]bool{".": true, "hooks": true, "objects": true, "refs": true, "refs/heads": true, "refs/tags": true}
	for name := range x.files {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			isWanted[dir] = true
		}
	}
	return fs.WalkDir(os.DirFS(x.to), top, func(name string, d fs.DirEntry, err error) error {
		_, isFile := x.files[name]
		switch {
		case err != nil, d.IsDir() && isWanted[name], !d.IsDir() && isFile, name == reportName:
			return err
		case name != packDir:
			err = os.RemoveAll(filepath.Join(x.to, filepath.FromSlash(name)))
		}
		if err == nil && d.IsDir() {
			return fs.SkipDir
		}
		return err
	})
}
