package dirsync

import (
	"bytes"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// OpenFunc is bundle.PackOptions.Open.
type OpenFunc = func(*bundle.Entry) (io.ReadCloser, error)

// AddToArtifacts returns a selection with a job's artifacts and its changes, and the function with
// which bundle.Pack opens the changes. openChanged opens a file by its name in the checkout. If
// forWriteBack is false, the changes are stored only for the user to download.
func (c *Changes) AddToArtifacts(
	artifacts *bundle.Selection, forWriteBack bool, openChanged func(name string) (io.ReadCloser, error),
) (*bundle.Selection, OpenFunc, error) {
	list := proto.CloneOf(&c.details)
	for _, name := range c.Removed {
		list.Removed = append(list.Removed, []byte(name))
	}
	text, err := proto.Marshal(list)
	if err != nil {
		return nil, nil, err
	}
	all := &bundle.Selection{Bytes: artifacts.Bytes}
	all.Entries = slices.DeleteFunc(artifacts.Entries, func(e bundle.Entry) bool { return tree.IsWithin(e.Name, layers.ChangesDir) })
	if forWriteBack {
		all.Entries = append(all.Entries, bundle.Entry{Name: layers.ChangeList, Type: bundle.File, Mode: 0o644, Size: int64(len(text))})
	}
	deleted := formatDeletedList(c.Deleted)
	if len(deleted) > 0 {
		all.Entries = append(all.Entries, bundle.Entry{
			Name:    layers.DeletedList,
			Type:    bundle.File,
			Mode:    0o644,
			Size:    int64(len(deleted)),
			ModTime: time.Now(),
		})
	}
	dirs := map[string]bool{layers.ChangesDir: true}
	namesInCheckout := map[string]string{}
	addFile := func(e bundle.Entry, storedName string) {
		namesInCheckout[storedName] = e.Name
		e.Name = storedName
		all.Entries = append(all.Entries, e)
		all.Bytes += e.Size
		for dir := path.Dir(e.Name); !dirs[dir]; dir = path.Dir(dir) {
			dirs[dir] = true
		}
	}
	for _, e := range c.Written {
		addFile(e, layers.ChangedFiles+"/"+e.Name)
	}
	for _, commits := range c.Commits {
		for _, e := range commits.Files {
			addFile(e, commits.StoredName(e))
		}
	}
	for dir := range dirs {
		all.Entries = append(all.Entries, bundle.Entry{Name: dir, Type: bundle.Dir, Mode: 0o755})
	}
	slices.SortFunc(all.Entries, func(a, b bundle.Entry) int { return tree.CompareNames(a.Name, b.Name) })
	open := func(e *bundle.Entry) (io.ReadCloser, error) {
		if e.Name == layers.ChangeList {
			return io.NopCloser(bytes.NewReader(text)), nil
		}
		if e.Name == layers.DeletedList {
			return io.NopCloser(bytes.NewReader(deleted)), nil
		}
		if name, isChange := namesInCheckout[e.Name]; isChange {
			return openChanged(name)
		}
		return nil, nil
	}
	return all, open, nil
}

// formatDeletedList returns the content of layers.DeletedList.
func formatDeletedList(names []string) (text []byte) {
	for _, name := range names {
		if strings.ContainsFunc(name, unicode.IsControl) || name[0] == '"' {
			name = strconv.Quote(name)
		}
		text = fmt.Appendln(text, name)
	}
	return text
}

// MeasureStored returns the number of entries and of bytes that AddToArtifacts adds for a write-back.
func (c *Changes) MeasureStored() (files, bytes int64) {
	all, _, err := c.AddToArtifacts(&bundle.Selection{}, true, nil)
	if err != nil { // packing fails in the same way
		return 0, 0
	}
	for _, e := range all.Entries {
		bytes += e.Size
	}
	return all.Files(), bytes
}
