package layers

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/weirbuild/weir/proto/bundle"
)

// Names in bundles that are weir's own.
const (
	// ListingName is the file of a layer that has its pb.LayerListing. No upload has such a file of its own.
	ListingName = ".git/weir-layer"
	// IndexDir is the directory in a .git whose files list the entries of git's index, as git ls-files -z --stage -v
	// does. The tag N stands for git add -N. It comes in parts, so that git add changes only a small file.
	IndexDir = "weir-index"

	// ChangesDir is the directory in a job's artifacts with what the job has changed in its workspace.
	ChangesDir = ".weir-changes"
	// ChangedFiles is the directory with the files that the job has written, under their names in the checkout.
	ChangedFiles = ChangesDir + "/files"
	// ChangeList is the file with the pb.WorkspaceChanges. Without it, nothing is written back.
	ChangeList = ChangesDir + "/list"
)

// File is a file, link or directory of an uploaded directory. Lists of them are in the order of bundle.CompareNames.
// They decide how much memory a large tree needs, so the fields leave no gaps.
type File struct {
	Name         string
	Type         bundle.Type // 0: it was removed
	IsExecutable bool
	Layer        uint8 // the position of the layer that has it
	Flags        uint8 // for the owner of the list
	TimeLayer    uint8 // on the client: the position of the layer that has its time
	GitID        GitID // on the worker; zero: unknown
	Size         int64
	Time         int64             // of modification on the client, in nanoseconds
	Stamp        uint64            // of the file on disk, see fsutil.Stamp; 0: unknown
	Digest       [sha256.Size]byte // of a file's content or a link's target
}

// GitID is the beginning of a file's id in git.
type GitID [11]byte

// FileOf describes an entry of a bundle. Only a link has its digest.
func FileOf(e *bundle.Entry) File {
	f := File{Name: e.Name, Type: e.Type, Size: e.Size, IsExecutable: e.Type == bundle.File && e.Mode&0o100 != 0}
	if e.Type == bundle.Symlink {
		f.Digest = sha256.Sum256([]byte(e.Link))
	}
	return f
}

// HasSameContent reports whether two files have equal types, modes and digests.
func (f *File) HasSameContent(other *File) bool {
	return f.Type == other.Type && f.IsExecutable == other.IsExecutable && f.Digest == other.Digest
}

// Find returns the file with a name in a list, or nil.
func Find(files []File, name string) *File {
	if i, found := searchList(files, name); found {
		return &files[i]
	}
	return nil
}

func searchList(files []File, name string) (position int, found bool) {
	return sort.Find(len(files), func(i int) int { return bundle.CompareNames(name, files[i].Name) })
}

// Sort puts a list into its order.
func Sort(files []File) {
	slices.SortFunc(files, func(a, b File) int { return bundle.CompareNames(a.Name, b.Name) })
}

// Pair calls visit for each name in two lists, in order, with nil for a list that lacks it.
func Pair(before, after []File, visit func(before, after *File)) {
	for len(before)+len(after) > 0 {
		switch {
		case len(before) > 0 && len(after) > 0 && before[0].Name == after[0].Name:
			visit(&before[0], &after[0])
			before, after = before[1:], after[1:]
		case len(after) == 0 || len(before) > 0 && bundle.CompareNames(before[0].Name, after[0].Name) < 0:
			visit(&before[0], nil)
			before = before[1:]
		default:
			visit(nil, &after[0])
			after = after[1:]
		}
	}
}

// IsInGit reports whether a name is a .git, or in one.
func IsInGit(name string) bool {
	for {
		i := strings.Index(name, ".git")
		if i < 0 {
			return false
		}
		if rest := name[i+len(".git"):]; (i == 0 || name[i-1] == '/') && (rest == "" || rest[0] == '/') {
			return true
		}
		name = name[i+1:]
	}
}

// Digest returns pb.UploadLayers.Tree for the files of both stacks. It does not depend on times or layers.
func Digest(lists ...[]File) string {
	var sums []byte
	for _, inGit := range []bool{false, true} {
		sum, line := sha256.New(), []byte(nil)
		for _, files := range lists {
			for i := range files {
				if f := &files[i]; f.Type != 0 && IsInGit(f.Name) == inGit {
					line = append(append(append(line[:0], f.Name...), 0, byte(f.Type), toByte(f.IsExecutable)), f.Digest[:]...)
					sum.Write(line)
				}
			}
		}
		sums = sum.Sum(sums)
	}
	return fmt.Sprintf("%x", sha256.Sum256(sums))
}

func toByte(b bool) byte {
	if b {
		return 1
	}
	return 0
}
