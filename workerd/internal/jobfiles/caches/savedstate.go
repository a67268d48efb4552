package caches

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

const anyCommand = "*"

// stateFile is the file in a saved cache that has its savedState. Jobs never see it, except on workers of
// release 0.3.0, which unpack it and may save it again with other files.
const (
	stateFile     = ".weir-cache.json"
	stateFormat   = 1
	maxStateBytes = 256 << 20
)

// savedState is the metadata of a saved cache that the bundle's entries cannot hold.
type savedState struct {
	Format int `json:"format"`
	// Entries is the hashEntries of the cache's other files. If it does not match, this state
	// describes different files and is ignored.
	Entries string `json:"entries"`
	dirstore.State
	Sources filetimes.Record `json:"sources,omitempty"`
	Top     topDir           `json:"top"`
	Owners  []ownerRun       `json:"owners,omitempty"`
}

// topDir describes the cache's directory itself.
type topDir struct {
	Mode     fs.FileMode `json:"mode"`
	Modified int64       `json:"modified"`
}

// ownerRun gives the owner and the set-id bits of an entry and of those after it. The directory itself
// counts as entry -1.
type ownerRun struct {
	First int         `json:"first"`
	UID   uint32      `json:"uid"`
	GID   uint32      `json:"gid"`
	SetID fs.FileMode `json:"set_id,omitempty"`
}

const setIDBits = fs.ModeSetuid | fs.ModeSetgid

// hashEntries returns a digest of the names, sizes, modes, times and links of entries.
func hashEntries(entries []bundle.Entry) string {
	sum := sha256.New()
	for _, e := range entries {
		// writing to a hash cannot fail
		_, _ = fmt.Fprintf(sum, "%s\x00%s\x00%d %d %d %d\n", e.Name, e.Link, e.Type, e.Size, e.Mode, e.ModTime.UnixNano())
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

func withoutStateFile(entries []bundle.Entry) []bundle.Entry {
	return slices.DeleteFunc(slices.Clone(entries), func(e bundle.Entry) bool { return jobtree.IsWithin(e.Name, stateFile) })
}

// addStateFile adds the state of a copy to the selection of all its files.
func addStateFile(root *os.Root, all *bundle.Selection, state dirstore.State, sources filetimes.Record) error {
	all.Entries = withoutStateFile(all.Entries)
	saved := savedState{Format: stateFormat, Entries: hashEntries(all.Entries), State: state, Sources: sources}
	next := -1
	last := ownerRun{}
	err := tree.Walk(root, func(_ tree.Dir, name string, s tree.Stat) error {
		if name == "." {
			saved.Top = topDir{s.Mode &^ fs.ModeDir, s.Modified}
		} else if next == len(all.Entries) || name != all.Entries[next].Name {
			// skip files that are not in the bundle, such as sockets
			return nil
		}
		if run := (ownerRun{last.First, s.UID, s.GID, s.Mode & setIDBits}); run != last || next < 0 {
			run.First = next
			saved.Owners = append(saved.Owners, run)
			last = run
		}
		next++
		return nil
	})
	if err != nil {
		return err
	}
	text, err := json.Marshal(saved)
	all.AddFile(stateFile, text)
	return err
}

// readSavedState returns the state of a saved cache and its other entries. The state is nil if an
// earlier release has saved the cache, or a later one in another format.
func readSavedState(ctx context.Context, reader *bundle.Reader) (*savedState, []bundle.Entry, error) {
	all, err := reader.Entries(ctx)
	entries := withoutStateFile(all)
	if err != nil || len(entries) != len(all)-1 {
		return nil, entries, err
	}
	file, _, err := reader.OpenFile(ctx, stateFile)
	if err != nil {
		return nil, nil, err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxStateBytes))
	var saved savedState
	isReadable := err == nil && json.Unmarshal(text, &saved) == nil && saved.Format == stateFormat
	if !isReadable || saved.Entries != hashEntries(entries) {
		return nil, entries, err
	}
	return &saved, entries, nil
}

// restoreAttributes restores what unpacking drops: owners, set-id bits, and the top directory's
// mode and time. Owners are restored only for a container. On the host, all files belong to the
// job's user.
func (s *savedState) restoreAttributes(root *os.Root, entries []bundle.Entry, keepsOwners bool) error {
	runs := s.Owners
	run := ownerRun{}
	for i, e := range slices.Concat([]bundle.Entry{{Name: ".", Type: bundle.Dir, Mode: s.Top.Mode}}, entries) {
		if len(runs) > 0 && runs[0].First == i-1 {
			run = runs[0]
			runs = runs[1:]
		}
		isOwnedByRoot := run.UID == 0 && run.GID == 0
		isTop := i == 0
		if keepsOwners && (!isOwnedByRoot || isTop) {
			if err := root.Lchown(e.Name, int(run.UID), int(run.GID)); err != nil {
				return err
			}
		}
		if e.Type != bundle.Symlink && (run.SetID != 0 || i == 0) {
			if err := root.Chmod(e.Name, e.Mode|run.SetID&setIDBits); err != nil {
				return err
			}
		}
	}
	return root.Chtimes(".", time.Time{}, time.Unix(0, s.Top.Modified))
}
