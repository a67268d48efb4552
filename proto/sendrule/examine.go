package sendrule

import (
	"io/fs"
	"os"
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
	const readByOthers = 0o044
	f := Facts{IsTracked: standing.IsTracked, IsHeld: standing.IsHeld, IsInCI: x.circumstances.IsInCI}
	if f.countsAsTracked() {
		return f
	}
	f.IsIncluded = x.isIncluded != nil && x.isIncluded(name)
	f.IsAtJob = x.circumstances.IsAtJob != nil && x.circumstances.IsAtJob(name)
	if f.IsIncluded || f.IsHeld || f.IsAtJob {
		return f
	}
	isRegular := info.Mode().IsRegular()
	f.IsCapability = isRegular && x.holdsCapability(name, info)
	f.IsSecretFile = slices.ContainsFunc(x.secrets, func(secret fs.FileInfo) bool { return os.SameFile(info, secret) })
	f.IsPrivate = isRegular && info.Mode()&readByOthers == 0 && startUmask&readByOthers != readByOthers
	f.IsWritten = f.IsInCI && x.written.isAsWritten(name)
	return f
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
