package upload

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/capability"
)

// An untracked file is doubtful if it may be a secret that nobody has meant to send. An upload with such a file
// is refused. Leaving the file out would be wrong: if a command has made it, the workspace would keep its own
// copy as an output, and later commands would run on that old version.

// The reasons why a file is doubtful.
const (
	SecretDoubt     = "it is the file of a secret"
	CapabilityDoubt = "it is a weir capability"
	PrivateDoubt    = "only its owner may read it"
	CIDoubt         = "in CI, an earlier step may have left it"
)

// Doubts are all reasons why a file is doubtful, the most specific first.
var Doubts = []string{SecretDoubt, CapabilityDoubt, PrivateDoubt, CIDoubt}

// DoubtfulError refuses an upload.
type DoubtfulError struct {
	Files []bundle.Skipped // each has one of Doubts as its reason
}

func (e *DoubtfulError) Error() string { return "the upload has untracked files that may hold secrets" }

// doubtCheck examines untracked files of one tree.
type doubtCheck struct {
	*Options
	secrets []fs.FileInfo
	written map[string]tree.Digest // see readWritten; only in CI
}

// newDoubtCheck takes the repositories' roots, relative to o.Dir.
func (o *Options) newDoubtCheck(repositories []string) *doubtCheck {
	c := &doubtCheck{Options: o, written: map[string]tree.Digest{}}
	for _, file := range o.SecretFiles {
		if info, err := os.Stat(file); err == nil { // a missing file is in no upload
			c.secrets = append(c.secrets, info)
		}
	}
	if !o.IsInCI {
		return c
	}
	for _, repository := range repositories {
		for name, digest := range readWritten(filepath.Join(o.Dir, repository)) {
			c.written[filepath.ToSlash(filepath.Join(repository, name))] = digest
		}
	}
	return c
}

// findDoubtful returns the doubtful files among some untracked names.
func (o *Options) findDoubtful(untracked, repositories []string) (doubtful []bundle.Skipped) {
	if len(untracked) == 0 {
		return nil
	}
	check := o.newDoubtCheck(repositories)
	for _, name := range untracked {
		if doubt := check.findDoubt(name); doubt != "" {
			doubtful = append(doubtful, bundle.Skipped{Name: name, Reason: doubt})
		}
	}
	return doubtful
}

// findDoubt returns one of Doubts, or "".
func (c *doubtCheck) findDoubt(name string) string {
	const readByOthers = 0o044
	info, err := c.StatName(name)
	if err != nil { // the upload cannot read it either
		return ""
	}
	isSecret := func(secret fs.FileInfo) bool { return os.SameFile(info, secret) }
	isPrivate := info.Mode()&readByOthers == 0 && startUmask&readByOthers != readByOthers
	switch isRegular := info.Mode().IsRegular(); {
	case isRegular && c.holdsCapability(name, info):
		return CapabilityDoubt
	case slices.ContainsFunc(c.secrets, isSecret):
		return SecretDoubt
	case isRegular && isPrivate:
		return PrivateDoubt
	case c.IsInCI && !c.isAsWritten(name):
		return CIDoubt
	}
	return ""
}

func (c *doubtCheck) holdsCapability(name string, info fs.FileInfo) bool {
	const maxBytes = 4 * capability.MaxLength // leaves room for UTF-16 and white space
	if info.Size() > maxBytes {
		return false
	}
	content, _ := os.ReadFile(filepath.Join(c.Dir, filepath.FromSlash(name))) // the upload reports the error
	_, err := capability.Parse(strings.TrimSpace(textfile.String(content)))
	return err == nil
}

// isAsWritten reports whether weir itself has put a file's content there.
func (c *doubtCheck) isAsWritten(name string) bool {
	written, isKnown := c.written[name]
	if !isKnown {
		return false
	}
	now, err := digestLocal(c.Dir, name)
	return err == nil && now == written
}

// isNew reports whether the job has got nothing of a file's content on this view's own account. A file that it
// has got empty counts, since a shell creates the file of a redirection before the program fills it.
func (v *View) isNew(name string) bool {
	old := tree.Find(v.Files, name)
	if !IsFileOrLink(old) || (v.IsIncluded != nil && v.IsIncluded(name)) {
		return true
	}
	if old.Type != tree.Regular || old.Size > 0 {
		return false
	}
	info, err := v.Options.StatName(name)
	return err == nil && info.Size() > 0
}

// findNewDoubtful returns the new files among names that are doubtful unless git tracks them.
func (v *View) findNewDoubtful(names, repositories []string) []bundle.Skipped {
	isOld := func(name string) bool { return !v.isNew(name) }
	return v.Options.findDoubtful(slices.DeleteFunc(slices.Clone(names), isOld), repositories)
}

// skipNewDoubtful takes the new doubtful files out of a selection. A running command cannot be refused, and its
// workspace has no older version of them.
func (v *View) skipNewDoubtful(s *bundle.Selection) {
	v.Doubtful = map[string]string{}
	for _, f := range v.findNewDoubtful(s.Untracked, s.Repositories) {
		f.Reason = "it is untracked, and may hold a secret: " + f.Reason + "; git add sends it"
		v.Doubtful[f.Name] = f.Reason
		s.Skipped = append(s.Skipped, f)
	}
	s.Entries = slices.DeleteFunc(s.Entries, func(e bundle.Entry) bool {
		if v.Doubtful[e.Name] == "" {
			return false
		}
		s.Bytes -= e.Size
		return true
	})
}

// HasClearedDoubt reports whether a skipped file is no longer doubtful. Polling misses that after a chmod.
func (v *View) HasClearedDoubt() bool {
	names := slices.Collect(maps.Keys(v.Doubtful))
	return len(v.findNewDoubtful(names, listPrefixes(v.Repositories))) < len(names)
}

func listPrefixes(repositories []gitexport.Repository) (prefixes []string) {
	for _, r := range repositories {
		prefixes = append(prefixes, r.Prefix)
	}
	return prefixes
}
