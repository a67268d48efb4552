package treesync

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/proto/bundle"
)

// SecretFile is a local file that should not be part of an upload.
type SecretFile struct {
	Path  string
	Holds string // such as "your capability"
}

// warnOfSecretFiles warns of each selected file that is one of o.SecretFiles, under whichever name.
func (o *FileOptions) warnOfSecretFiles(e *cmdenv.Env, s *bundle.Selection) {
	const text = "%s holds %s, and is part of the upload, which the nodes and the job can read: " +
		"move it out of the uploaded directory, and out of git"
	for _, secret := range o.SecretFiles {
		for _, name := range o.findNamesOf(secret.Path, s) {
			if !slices.Contains(o.exposed, name) { // an upload may be repeated
				o.exposed = append(o.exposed, name)
				e.WarnOnRunPage(fmt.Sprintf(text, ui.DisplayName(name), secret.Holds))
			}
		}
	}
}

func (o *FileOptions) listSecretPaths() (paths []string) {
	for _, secret := range o.SecretFiles {
		paths = append(paths, secret.Path)
	}
	return paths
}

// warnOfSecretsInGit warns of each of o.SecretFiles whose content the sent .git has, unless warnOfSecretFiles has named it.
func (o *FileOptions) warnOfSecretsInGit(e *cmdenv.Env) {
	const text = "%s holds %s, and the job's .git has its content from a commit, the index or an earlier run; " +
		"the nodes and the job can read it, so change the secret"
	for _, secret := range o.SecretFiles {
		if !slices.Contains(o.sent.SecretsInGit, secret.Path) {
			continue
		}
		if name := nameInTree(o.sent.Dir, secret.Path); !slices.Contains(o.exposed, name) {
			o.exposed = append(o.exposed, name)
			e.EndProgress()
			e.WarnOnRunPage(fmt.Sprintf(text, ui.DisplayName(name), secret.Holds))
		}
	}
}

// nameInTree returns the name, relative to treeRoot, of the file to which path leads.
func nameInTree(treeRoot, path string) string {
	name, err := upload.ResolveDir(path)
	if err == nil {
		name, err = filepath.Rel(treeRoot, name)
	}
	if err != nil { // it is on another drive
		return path
	}
	return filepath.ToSlash(name)
}

// findNamesOf returns the selected names of the file to which path leads.
func (o *FileOptions) findNamesOf(path string, s *bundle.Selection) (names []string) {
	wanted, err := os.Stat(path)
	if err != nil {
		return nil
	}
	for _, entry := range s.Entries {
		if entry.Type != bundle.File || entry.Size != wanted.Size() {
			continue
		}
		info, err := os.Lstat(filepath.Join(o.Upload, filepath.FromSlash(entry.Name)))
		if err == nil && os.SameFile(info, wanted) {
			names = append(names, entry.Name)
		}
	}
	return names
}
