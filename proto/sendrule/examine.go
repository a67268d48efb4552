package sendrule

import (
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/capability"
)

// Circumstances are the facts that only the caller knows.
type Circumstances struct {
	SecretFiles []string               // the paths of local files that the job should not get
	IsInCI      bool                   // the rules for CI apply
	IsAtJob     func(name string) bool // see Facts.IsAtJob; nil unless the job is running
}

// Examiner gathers the facts about the files of one directory. It remembers what it has read, so use it for only
// one listing.
type Examiner struct {
	circumstances Circumstances
	dir           string
	isIncluded    func(name string) bool
	secrets       []fs.FileInfo
	written       *writtenIndex
}

// NewExaminer returns an examiner for the files in dir. isIncluded is nil if the user has named none.
func NewExaminer(dir string, c Circumstances, isIncluded func(name string) bool) *Examiner {
	x := &Examiner{circumstances: c, dir: dir, isIncluded: isIncluded, written: newWrittenIndex(dir)}
	for _, file := range c.SecretFiles {
		if info, err := os.Stat(file); err == nil { // a missing file is in no upload
			x.secrets = append(x.secrets, info)
		}
	}
	return x
}

// Examine returns the facts about a file or link that git does not ignore. It leaves out those that are costly to
// find and cannot change the answer.
func (x *Examiner) Examine(name string, info fs.FileInfo, standing tree.Standing) Facts {
	f := Facts{
		IsTracked: standing.IsTracked, IsInUntrackedRepository: standing.IsInUntrackedRepository, IsHeld: standing.IsHeld,
		IsInCI: x.circumstances.IsInCI,
	}
	if f.countsAsTracked() {
		return f
	}
	f.IsIncluded = x.isIncluded != nil && x.isIncluded(name)
	f.IsAtJob = x.circumstances.IsAtJob != nil && x.circumstances.IsAtJob(name)
	f.IsSwapFile = IsSwapFile(x.dir, name)
	if f.IsIncluded || f.IsSwapFile || f.IsHeld || f.IsAtJob {
		return f
	}
	f.IsCapability = info.Mode().IsRegular() && x.holdsCapability(name, info)
	f.IsSecretFile = slices.ContainsFunc(x.secrets, func(secret fs.FileInfo) bool { return os.SameFile(info, secret) })
	f.IsPrivate = isPrivate(info)
	if f.IsPrivate || f.IsInCI {
		f.Origin = x.written.findOrigin(name)
	}
	return f
}

// Err returns an error if the examiner could not read a WrittenFile, and so has taken its files for NotWritten.
func (x *Examiner) Err() error { return x.written.err }

func isPrivate(info fs.FileInfo) bool {
	const readByOthers = 0o044
	return info.Mode().IsRegular() && info.Mode()&readByOthers == 0 && startUmask&readByOthers != readByOthers
}

// IsSwapFile reports whether a file in dir is a swap file of vim: its name ends with .swp, .swo or another such
// extension down to .saa, and it begins with vim's signature.
func IsSwapFile(dir, name string) bool {
	if extension := path.Ext(name); len(extension) != len(".swp") || extension[1] != 's' {
		return false
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false
	}
	defer root.Close()
	file, err := tree.Open(root, name)
	if err != nil { // it is no regular file, or the upload reports the error
		return false
	}
	defer file.Close()
	start := make([]byte, len("b0VIM "))
	_, err = io.ReadFull(file, start)
	return err == nil && start[0] == 'b' && string(start[2:]) == "VIM " // the second byte says how the file is encrypted
}

func (x *Examiner) holdsCapability(name string, info fs.FileInfo) bool {
	const maxBytes = 4 * capability.MaxLength // leaves room for UTF-16 and white space
	if info.Size() > maxBytes {
		return false
	}
	content, _ := os.ReadFile(filepath.Join(x.dir, filepath.FromSlash(name))) // the upload reports the error
	_, err := capability.Parse(strings.TrimSpace(textfile.String(content)))
	return err == nil
}
