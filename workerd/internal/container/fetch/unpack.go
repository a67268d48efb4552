//go:build linux

package fetch

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
)

// Names with which a layer removes entries of the layers below.
const (
	whiteout = ".wh."
	opaque   = ".wh..wh..opq"
)

// unpackImage unpacks an image's layers, the lowest first.
func unpackImage(ctx context.Context, img v1.Image, dir string) error {
	layers, err := img.Layers()
	if err != nil {
		return err
	}
	root, err := inroot.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := os.Chmod(dir, 0o755); err != nil {
		return err
	}
	for i, layer := range layers {
		if err := unpackLayer(ctx, layer, root); err != nil {
			return fmt.Errorf("layer %d of %d: %w", i+1, len(layers), err)
		}
	}
	return nil
}

func unpackLayer(ctx context.Context, layer v1.Layer, root *inroot.Root) (err error) {
	content, err := layer.Uncompressed()
	if err != nil {
		return err
	}
	// Close checks the digest, which needs the whole layer.
	defer func() { err = errors.Join(err, content.Close()) }()
	u := &unpacker{root: root, made: map[string]bool{}, dirs: map[string]inroot.Attributes{}}
	archive := tar.NewReader(&contextReader{ctx, content})
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if err := u.unpackEntry(h, archive); err != nil {
			return fmt.Errorf("entry %q: %w", h.Name, err)
		}
	}
	if _, err := io.Copy(io.Discard, content); err != nil {
		return err
	}
	return u.restoreDirTimes()
}

// contextReader stops reading a layer when its context ends.
type contextReader struct {
	ctx  context.Context
	from io.Reader
}

func (r *contextReader) Read(p []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.from.Read(p)
}

// unpacker unpacks one layer.
type unpacker struct {
	root *inroot.Root
	made map[string]bool              // this layer's entries and their parents, which an opaque whiteout does not remove
	dirs map[string]inroot.Attributes // directories, whose times are set after the whole layer is unpacked
}

// unpackEntry applies one entry of a layer. A whiteout removes the entry that it names, and the opaque marker
// removes what lower layers have put in its directory. Any other entry is created, and recorded with its
// parents as made by this layer.
func (u *unpacker) unpackEntry(h *tar.Header, content io.Reader) error {
	name := path.Clean("/" + h.Name)
	dir, base := path.Split(name)
	if name == "/" {
		if h.Typeflag == tar.TypeDir {
			u.dirs[name] = headerAttributes(h)
		}
		return nil
	}
	if err := u.root.MkdirAll(dir, inroot.Attributes{Mode: 0o755}); err != nil {
		return err
	}
	if base == opaque {
		return u.removeLowerEntries(dir)
	}
	if hidden, ok := strings.CutPrefix(base, whiteout); ok {
		if hidden == "" || hidden == "." || hidden == ".." {
			return errors.New("the whiteout does not name an entry of its directory")
		}
		return u.root.RemoveAll(path.Join(dir, hidden))
	}
	for at := name; at != "/" && !u.made[at]; at = path.Dir(at) {
		u.made[at] = true
	}
	return u.createEntry(name, h, content)
}

func (u *unpacker) createEntry(name string, h *tar.Header, content io.Reader) error {
	if h.Typeflag != tar.TypeDir {
		delete(u.dirs, name)
		if err := u.root.RemoveAll(name); err != nil {
			// Remove whatever is at this path: it may be a directory of a lower layer.
			return err
		}
	}
	switch h.Typeflag {
	case tar.TypeDir:
		u.dirs[name] = headerAttributes(h)
		return u.root.Directory(name, headerAttributes(h))
	case tar.TypeReg:
		return u.root.File(name, content, headerAttributes(h))
	case tar.TypeSymlink:
		return u.root.Symlink(name, h.Linkname, headerAttributes(h))
	case tar.TypeLink:
		return u.root.Link(name, h.Linkname)
	case tar.TypeBlock, tar.TypeChar, tar.TypeFifo:
		return u.root.Node(name, h.Typeflag, h.Devmajor, h.Devminor, headerAttributes(h))
	case tar.TypeXGlobalHeader:
		return nil
	}
	return fmt.Errorf("unknown entry type %q", h.Typeflag)
}

// removeLowerEntries removes the entries that lower layers have in a directory.
func (u *unpacker) removeLowerEntries(dir string) error {
	entries, err := u.root.List(dir)
	for _, e := range entries {
		full := path.Join(dir, e.Name())
		switch {
		case err != nil:
			return err
		case !u.made[full]:
			err = u.root.RemoveAll(full)
		case e.IsDir():
			err = u.removeLowerEntries(full)
		}
	}
	return err
}

// restoreDirTimes sets the times of directories, which their new entries have changed.
func (u *unpacker) restoreDirTimes() error {
	for name, a := range u.dirs {
		if u.root.IsDir(name) {
			if err := u.root.SetDirAttributes(name, a); err != nil {
				return err
			}
		}
	}
	return nil
}

// headerAttributes returns the attributes in a header.
func headerAttributes(h *tar.Header) inroot.Attributes {
	const modes = os.ModePerm | os.ModeSetuid | os.ModeSetgid | os.ModeSticky
	a := inroot.Attributes{Mode: h.FileInfo().Mode() & modes, UID: h.Uid, GID: h.Gid, ModTime: h.ModTime}
	for key, value := range h.PAXRecords {
		attr, ok := strings.CutPrefix(key, "SCHILY.xattr.")
		if ok && (attr == "security.capability" || strings.HasPrefix(attr, "user.")) {
			// Keep only these extended attributes, because overlayfs interprets some of the others.
			if a.Xattrs == nil {
				a.Xattrs = map[string]string{}
			}
			a.Xattrs[attr] = value
		}
	}
	return a
}
