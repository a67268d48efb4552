package gitexport

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/weirbuild/weir/proto/layers"
)

// writeIndex updates an export whose history has not changed.
func (x *export) writeIndex(ctx context.Context, index []string, indexFiles exportFiles) error {
	if err := x.writeFiles(indexFiles, layers.IndexDir); err != nil {
		return err
	}
	return x.addObjects(ctx, listIndexObjects(index))
}

// writeWithHistory updates the whole export: its commits, refs and configuration as well as its
// index.
func (x *export) writeWithHistory(ctx context.Context, index []string, indexFiles exportFiles) error {
	h, err := x.selectHistory(ctx)
	if err != nil {
		return err
	}
	if x.fetchesObjects() {
		x.fetchMissingObjects(ctx, h)
	}
	for {
		x.plan, err = x.makePlan(ctx, h, index, indexFiles)
		x.addedFiles = x.plan.objects.addedFiles
		if err != nil {
			return err
		}
		if err := x.carryOut(ctx, x.plan); !errors.Is(err, errPackTooLarge) {
			return err
		}
		x.rememberOversizedRefs(h)
	}
}

// carryOut writes a plan's files and objects to the export.
func (x *export) carryOut(ctx context.Context, p *Plan) error {
	if x.hasTooManyPacks() {
		if err := x.removeOldPacks(); err != nil {
			return err
		}
	}
	if err := x.writeFiles(p.files, "."); err != nil {
		return err
	}
	return x.updateObjects(ctx, p.objects)
}

// writeFiles writes files to the export. It removes all other files under
// the directory named by replaced.
func (x *export) writeFiles(files exportFiles, replaced string) error {
	for _, dir := range []string{packDir, "hooks", "refs/heads", "refs/tags"} {
		if err := os.MkdirAll(filepath.Join(x.to, dir), 0o700); err != nil {
			return err
		}
	}
	if err := x.removeOthers(files, replaced); err != nil {
		return err
	}
	for name, content := range files {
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
func (x *export) removeOthers(files exportFiles, dir string) error {
	isWanted := map[string]bool{".": true, "hooks": true, "objects": true, "refs": true, "refs/heads": true, "refs/tags": true}
	for name := range files {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			isWanted[dir] = true
		}
	}
	return fs.WalkDir(os.DirFS(x.to), dir, func(name string, d fs.DirEntry, err error) error {
		_, isFile := files[name]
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
