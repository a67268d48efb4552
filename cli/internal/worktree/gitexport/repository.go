package gitexport

import (
	"context"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/internal/git/gitcmd"
)

// Repository is a git repository in the working tree: the main one, a submodule or a nested one. It
// holds the git settings that make files on disk differ from committed files.
type Repository struct {
	Dir              string
	Prefix           string // the repository's path in the tree, with a trailing slash; "" for the root
	ConvertsLineEnds bool   // core.autocrlf
	IgnoresModes     bool   // core.fileMode=false, or Windows
	ignoresCase      bool   // core.ignoreCase
	hasExcludesFile  bool   // core.excludesFile
	promisor         string // in a partial clone, the remote that has the missing objects

	filters []string // names of the filters that git runs when it checks a file out
	origins []string // the URLs of origin, cleaned by gitaddress.RemoveLogin
}

const settingsPattern = `^core\.(autocrlf|filemode|ignorecase|excludesfile)$|^filter\..+\.(smudge|process)$|^remote\.(origin\.url|.+\.promisor)$`

// ReadRepositories reads the settings of the repositories with the given names below repoRoot.
func ReadRepositories(ctx context.Context, repoRoot string, names []string) (all []Repository, err error) {
	for _, name := range names {
		r := Repository{Dir: filepath.Join(repoRoot, filepath.FromSlash(name)), Prefix: strings.TrimPrefix(name+"/", "/")}
		// Ignore the error: git config fails if none of the settings is set.
		// Older versions of git have no --type=bool-or-str.
		out, _ := gitcmd.Run(ctx, r.Dir, nil, "config", "--null", "--get-regexp", settingsPattern)
		for entry := range strings.SplitSeq(out, "\x00") {
			key, value, hasValue := strings.Cut(entry, "\n")
			isOn := !hasValue || !meansFalse(value)
			if strings.HasPrefix(key, "filter.") {
				r.filters = append(r.filters, key[len("filter."):strings.LastIndex(key, ".")])
			}
			if strings.HasSuffix(key, ".promisor") && isOn {
				r.promisor = strings.TrimSuffix(strings.TrimPrefix(key, "remote."), ".promisor")
			}
			switch key {
			case "remote.origin.url":
				if address := gitaddress.RemoveLogin(value); address != "" {
					r.origins = append(r.origins, address)
				}
			case "core.excludesfile":
				r.hasExcludesFile = true
			case "core.autocrlf":
				r.ConvertsLineEnds = isOn // "input" counts too
			case "core.filemode":
				r.IgnoresModes = !isOn
			case "core.ignorecase":
				r.ignoresCase = isOn
			}
		}
		r.filters = slices.Compact(r.filters)
		r.IgnoresModes = r.IgnoresModes || runtime.GOOS == "windows"
		all = append(all, r)
	}
	return all, ctx.Err()
}

// meansFalse reports whether git takes the value of a setting for false.
func meansFalse(value string) bool {
	if number, err := strconv.ParseInt(value, 0, 64); err == nil {
		return number == 0
	}
	return slices.Contains([]string{"", "false", "no", "off"}, strings.ToLower(value))
}

// DescribeSettings names the settings that make the files in a repository differ from those of a commit, or returns "".
func DescribeSettings(ctx context.Context, dir string) string {
	var names []string
	if all, err := ReadRepositories(ctx, dir, []string{""}); err == nil {
		if all[0].ConvertsLineEnds {
			names = append(names, "core.autocrlf (line ends are CRLF)")
		}
		if all[0].IgnoresModes {
			names = append(names, "core.fileMode=false (scripts may not be executable)")
		}
	}
	return strings.Join(names, " and ")
}

// formatSettings returns lines for the section [core] that make git in a job treat files as the
// user's git does.
func (r *Repository) formatSettings() (lines string) {
	if r.ConvertsLineEnds {
		lines += "\tautocrlf = input\n"
	}
	if r.IgnoresModes {
		lines += "\tfilemode = false\n"
	}
	if r.ignoresCase {
		lines += "\tignorecase = true\n"
	}
	return lines
}

// WalkIndex calls visit for each entry of git's index, with its name in the tree.
func (r *Repository) WalkIndex(ctx context.Context, visit func(mode, name string)) error {
	out, err := gitcmd.Run(ctx, r.Dir, nil, "ls-files", "-z", "--stage")
	for line := range strings.SplitSeq(out, "\x00") {
		if about, name, ok := strings.Cut(line, "\t"); ok {
			mode, _, _ := strings.Cut(about, " ")
			visit(mode, r.Prefix+name)
		}
	}
	return err
}

// IsRepositoryTop reports whether a directory is the top of a working tree that git can use.
func IsRepositoryTop(ctx context.Context, dir string) bool {
	// Ignore the error: git rev-parse fails outside a working tree.
	out, _ := gitcmd.Run(ctx, dir, nil, "rev-parse", "--is-inside-work-tree", "--show-prefix")
	return out == "true\n\n"
}

// FindRepository returns the innermost repository that contains name, or nil.
func FindRepository(all []Repository, name string) *Repository {
	for i := len(all) - 1; i >= 0; i-- {
		if strings.HasPrefix(name, all[i].Prefix) {
			return &all[i]
		}
	}
	return nil
}

// IgnoresModes reports whether git ignores the on-disk mode of the named file.
func IgnoresModes(all []Repository, name string) bool {
	r := FindRepository(all, name)
	return r != nil && r.IgnoresModes
}
