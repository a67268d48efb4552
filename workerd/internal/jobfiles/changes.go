package jobfiles

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// hasChanges reports whether changes of the workspace go back to the client, with the artifacts.
func (a *Attempt) hasChanges() bool { return a.workspace != nil && a.workspace.changes != nil }

// packWithChanges packs a selection of artifacts together with what the job has changed in its workspace.
func (x *Artifacts) packWithChanges(ctx context.Context, s selected) error {
	w := x.attempt.workspace
	checkout, err := openRoot(w.Dir, "checkout")
	if err != nil {
		return err
	}
	defer checkout.Close()
	list := &pb.WorkspaceChanges{}
	for _, name := range w.changes.Removed {
		list.Removed = append(list.Removed, []byte(name))
	}
	text, err := proto.Marshal(list)
	if err != nil {
		return err
	}
	all := &bundle.Selection{Entries: slices.DeleteFunc(s.Entries, func(e bundle.Entry) bool { return isWithin(e.Name, layers.ChangesDir) }), Bytes: s.Bytes}
	if !w.isWithheld {
		all.Entries = append(all.Entries, bundle.Entry{Name: layers.ChangeList, Type: bundle.File, Mode: 0o644, Size: int64(len(text))})
	}
	dirs := map[string]bool{layers.ChangesDir: true}
	for _, e := range w.changes.Written {
		e.Name = layers.ChangedFiles + "/" + e.Name
		all.Entries, all.Bytes = append(all.Entries, e), all.Bytes+e.Size
		for dir := path.Dir(e.Name); !dirs[dir]; dir = path.Dir(dir) {
			dirs[dir] = true
		}
	}
	for dir := range dirs {
		all.Entries = append(all.Entries, bundle.Entry{Name: dir, Type: bundle.Dir, Mode: 0o755})
	}
	slices.SortFunc(all.Entries, func(a, b bundle.Entry) int { return bundle.CompareNames(a.Name, b.Name) })
	if err := x.attempt.limits().Check(all.Files(), all.Bytes); err != nil {
		return err
	}
	return x.packSelection(ctx, selected{root: cmp.Or(s.root, checkout), Selection: all, open: func(e *bundle.Entry) (io.ReadCloser, error) {
		if name, isChange := strings.CutPrefix(e.Name, layers.ChangedFiles+"/"); isChange {
			return openChecked(checkout, name)
		} else if e.Name == layers.ChangeList {
			return io.NopCloser(bytes.NewReader(text)), nil
		}
		return nil, nil
	}})
}

// openChecked opens a file that Pack would accept.
func openChecked(root *os.Root, name string) (io.ReadCloser, error) {
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if check := newFileCheck(root); err == nil && check != nil {
		err = check(info)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}
