package git

import (
	"bytes"
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A checkout with history gets copies of all packs of its clone. So a clone keeps all its objects in
// a few packs, and the worker has to notice damage without git's help.
const (
	// maxPacks is the number of packs above which a clone is repacked. Each fetch adds one.
	maxPacks = 32
	// packList is a file in the clone with the names of its packs, so that a lost one is noticed.
	packList = "weir-packs"
)

// listPacks returns the clone's packs, as paths within it and without an extension. Like git, it
// ignores a pack without an index, and an index without a pack: a crash can leave either.
func (c *clone) listPacks() (packs []string) {
	files, _ := fs.Glob(os.DirFS(c.bare), "objects/pack/pack-*") // the pattern is valid
	for _, file := range files {
		if pack, ok := strings.CutSuffix(file, ".pack"); ok && slices.Contains(files, pack+".idx") {
			packs = append(packs, pack)
		}
	}
	return packs
}

// needsRepack reports whether the clone has too many packs, or any loose objects. Loose objects
// come from servers without git's smart protocol, and from git gc, which earlier releases ran.
func (c *clone) needsRepack() bool {
	files, _ := fs.Glob(os.DirFS(c.bare), "objects/??/*") // the pattern is valid
	isObject := func(file string) bool { return isHash(path.Base(path.Dir(file)) + path.Base(file)) }
	return slices.ContainsFunc(files, isObject) || len(c.listPacks()) > maxPacks
}

// tidyPacks repacks the clone if necessary, and records its packs. The lock is exclusive.
func (c *clone) tidyPacks(ctx context.Context) error {
	if err := c.checkPackList(); err != nil {
		return err
	}
	list := filepath.Join(c.bare, packList)
	if err := os.RemoveAll(list); err != nil {
		return fmt.Errorf("record packs of clone: %w", err)
	}
	if c.needsRepack() {
		// This combines only the small packs, and drops no object.
		output, ok, err := c.runInClone(ctx, "repack", "-d", "-n", "--quiet", "--geometric=2")
		if err == nil && !ok {
			err = packingError(output, "repack the clone of "+c.url)
		}
		if err == nil {
			err = c.packRefs(ctx)
		}
		if err != nil {
			return err
		}
	}
	if err := os.WriteFile(list, []byte(strings.Join(c.listPacks(), "\n")), 0o644); err != nil {
		return fmt.Errorf("record packs of clone: %w", err)
	}
	return nil
}

// packingError returns the error for a git command that could not pack the clone's objects.
func packingError(output, what string) error {
	if classifyFault(output) == faultMachine {
		return fmt.Errorf("%s: %s", what, errorLine(output))
	}
	return fmt.Errorf("%w: %s", errDamaged, errorLine(output))
}

// checkPackList checks that the clone still has the packs that tidyPacks recorded.
func (c *clone) checkPackList() error {
	list, err := os.ReadFile(filepath.Join(c.bare, packList))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("list packs of clone: %w", err)
	}
	packs := c.listPacks()
	for pack := range strings.FieldsSeq(string(list)) {
		if !slices.Contains(packs, pack) {
			return fmt.Errorf("%w: %s is missing", errDamaged, pack)
		}
	}
	return nil
}

// copyPacks copies all objects of the clone to another repository.
func (c *clone) copyPacks(ctx context.Context, gitDir string) error {
	if err := c.checkPackList(); err != nil {
		return err
	}
	checked := c.recall().soundFiles
	sound := map[fileVersion]bool{}
	for _, pack := range c.listPacks() {
		for _, name := range []string{pack + ".pack", pack + ".idx"} {
			version, err := c.copyPackFile(ctx, name, gitDir, checked)
			if err != nil {
				return fmt.Errorf("copy history to the checkout: %w", err)
			}
			sound[version] = true
		}
	}
	c.remember(func(m *memo) { m.soundFiles = sound })
	return nil
}

// copyPackFile copies a pack or an index. It verifies the file first, unless it is among the checked ones.
func (c *clone) copyPackFile(ctx context.Context, name, gitDir string, checked map[fileVersion]bool) (fileVersion, error) {
	in, err := os.Open(filepath.Join(c.bare, name))
	if err != nil {
		return fileVersion{}, err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return fileVersion{}, err
	}
	version := fileVersion{name, info.Size(), info.ModTime().UnixNano()}
	if !checked[version] {
		if err := c.verifyChecksum(ctx, in, info.Size()); err != nil {
			return version, err
		}
	}
	out, err := os.OpenFile(filepath.Join(gitDir, name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o444)
	if errors.Is(err, fs.ErrExist) { // a submodule's repository may be filled several times
		return version, nil
	}
	if err != nil {
		return version, err
	}
	return version, errors.Join(copyInChunks(ctx, out, in), out.Close())
}

// verifyChecksum checks that a file ends with the hash of the rest, as packs and their indexes do.
func (c *clone) verifyChecksum(ctx context.Context, f *os.File, size int64) error {
	sum := sha1.New()
	if c.format == "sha256" {
		sum = sha256.New()
	}
	want := make([]byte, sum.Size())
	if body := size - int64(len(want)); body > 0 {
		_, err := f.ReadAt(want, body)
		if err == nil {
			err = copyInChunks(ctx, sum, io.NewSectionReader(f, 0, body))
		}
		if err != nil || bytes.Equal(sum.Sum(nil), want) {
			return err
		}
	}
	return fmt.Errorf("%w: %s does not match its checksum", errDamaged, filepath.Base(f.Name()))
}

// copyInChunks copies until the end of the input or of ctx. Between files, Go uses copy_file_range,
// which makes reflinks where the file system has them.
func copyInChunks(ctx context.Context, to io.Writer, from io.Reader) error {
	for ctx.Err() == nil {
		if _, err := io.CopyN(to, from, 64<<20); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
