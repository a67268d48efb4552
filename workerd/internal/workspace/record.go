package workspace

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// Record lists the files of a directory that git tracks or would add, and those in .git. It must be kept out
// of the job's reach. The zero value stands for an empty directory.
type Record struct {
	State
	files []tree.File
}

// State is what a record says about the directory as a whole.
type State struct {
	Layers  []string `json:"layers"`
	Command uint64   `json:"command"` // the last one that has started here; see pb.Workspace
	Ended   int64    `json:"ended"`   // by the file system's clock; no file is newer
	// HasChanges means that the last command has changed sources.
	HasChanges   bool `json:"has_changes"`
	IsIndexStale bool `json:"index_stale"` // git's

	// In a container:
	ImageDigest string   `json:"image_digest"`
	Mounts      []string `json:"mounts"` // the directories outside the checkout that are kept
}

// The flags of a record's files.
const (
	isOutput   = 1 << iota // a job has written its content
	isEcho                 // the last job has, so the client's copy has the time of its write-back
	isComplete             // a directory has only recorded entries, so it need not be listed while its stamp stays
)

// noLayer is the layer of a file that a job has written.
const noLayer = 0xff

// ReadRecord reads a record that Write has stored. To save memory, it shares the names of the next job's files.
func ReadRecord(file string, next []tree.File) (*Record, error) {
	r := &Record{}
	return r, layers.WalkList(file, &r.State, func(f *tree.File, left int) {
		for len(next) > 0 && next[0].Name != f.Name && bundle.CompareNames(next[0].Name, f.Name) < 0 {
			next = next[1:]
		}
		if len(next) > 0 && next[0].Name == f.Name {
			f.Name, next = next[0].Name, next[1:]
		}
		r.files = append(slices.Grow(r.files, left), *f)
	})
}

// Write stores the record.
func (r *Record) Write(file string) error { return layers.WriteList(file, r.State, r.files) }

// Has reports whether a name is one of the sources, or a file that the job has added to them.
func (r *Record) Has(name string) bool { return tree.Find(r.files, name) != nil }

func stampOf(s tree.Stat) uint64 { return fsutil.Stamp(s.Size, s.Modified, s.Changed, s.Inode) }

// statter describes names in their order, and keeps the directories on the way open. It follows no link.
type statter struct {
	root  *os.Root
	names []string
	dirs  []tree.Dir
}

func (s *statter) statName(name string) (tree.Stat, error) {
	dir, err := s.enterDir(path.Dir(name))
	if err != nil {
		return tree.Stat{}, err
	}
	return dir.Stat(path.Base(name))
}

func (s *statter) enterDir(name string) (dir tree.Dir, err error) {
	for top := len(s.names) - 1; top >= 0; top-- {
		if s.names[top] == name {
			return s.dirs[top], nil
		}
		if top == 0 || strings.HasPrefix(name, s.names[top]+"/") {
			break
		}
		s.dirs[top].Close()
		s.names, s.dirs = s.names[:top], s.dirs[:top]
	}
	if name == "." {
		dir, err = tree.OpenDir(s.root, ".")
	} else if dir, err = s.enterDir(path.Dir(name)); err == nil {
		dir, err = dir.OpenBelow(path.Base(name))
	}
	if err == nil {
		s.names, s.dirs = append(s.names, name), append(s.dirs, dir)
	}
	return dir, err
}

func (s *statter) close() {
	for _, dir := range s.dirs {
		dir.Close()
	}
}
