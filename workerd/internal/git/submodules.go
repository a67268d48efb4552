package git

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitaddress"
)

// submodule is an entry of .gitmodules. All its values are untrusted.
type submodule struct {
	name, path, url string
	commits         []string // one, or more if commits are merged
	shallow         bool     // the job needs no history
	skipped         bool     // git skips it
}

// listSubmodules returns the submodules of some commits. It skips entries that it does not
// understand; git reports them during the checkout.
func (c *clone) listSubmodules(ctx context.Context, commits []string) ([]submodule, error) {
	var all []submodule
	for _, commit := range commits {
		declared, err := c.readGitmodules(ctx, commit)
		if err != nil || len(declared) == 0 {
			if err != nil {
				return nil, err
			}
			continue
		}
		links, err := c.readGitlinks(ctx, commit, declared)
		if err != nil {
			return nil, err
		}
		for _, m := range declared {
			link := links[m.path]
			if link == "" || m.url == "" || m.skipped {
				continue
			}
			i := slices.IndexFunc(all, func(o submodule) bool { return o.name == m.name && o.url == m.url })
			if i < 0 {
				m.commits = []string{link}
				all = append(all, m)
			} else if !slices.Contains(all[i].commits, link) {
				all[i].commits = append(all[i].commits, link)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b submodule) int { return cmp.Compare(a.name, b.name) })
	return all, nil
}

// addBaseLinks adds the commits that submodules have in the merge bases, if the checkout has no
// history. Git needs them to merge a submodule that both sides have moved.
func (c *clone) addBaseLinks(ctx context.Context, modules []submodule) error {
	if !slices.ContainsFunc(modules, func(m submodule) bool { return len(m.commits) > 1 }) {
		return nil
	}
	for _, base := range c.ancestry.commits() {
		links, err := c.readGitlinks(ctx, base, modules)
		if err != nil {
			return err
		}
		for i, m := range modules {
			if link := links[m.path]; link != "" && len(m.commits) > 1 && !slices.Contains(m.commits, link) {
				modules[i].commits = append(m.commits, link)
			}
		}
	}
	return nil
}

// readGitmodules reads the .gitmodules file of a commit.
func (c *clone) readGitmodules(ctx context.Context, commit string) (all []submodule, err error) {
	text, ok, err := c.readGitOutput(ctx, "config", "--blob", commit+":.gitmodules", "--null", "--list")
	if err != nil || !ok {
		return nil, err
	}
	at := map[string]int{}
	for entry := range strings.SplitSeq(text, "\x00") {
		key, value, hasValue := strings.Cut(entry, "\n")
		key, ours := strings.CutPrefix(key, "submodule.")
		name, setting, hasName := strings.CutLast(key, ".")
		if !ours || !hasName {
			continue
		}
		if _, known := at[name]; !known {
			at[name] = len(all)
			all = append(all, submodule{name: name})
		}
		m := &all[at[name]]
		switch setting { // if a key appears twice, git submodule uses the last value
		case "path":
			m.path = value
		case "url":
			m.url = value
		case "shallow":
			m.shallow = !hasValue || slices.Contains([]string{"true", "yes", "on", "1"}, strings.ToLower(value))
		case "update":
			m.skipped = value == "none"
		}
	}
	if len(all) > maxModules {
		return nil, newFailure("commit %s names %d submodules: at most %d can be checked out", commit, len(all), maxModules)
	}
	return all, nil
}

// readGitlinks returns the commits of submodules by path.
func (c *clone) readGitlinks(ctx context.Context, commit string, modules []submodule) (map[string]string, error) {
	args := []string{"--literal-pathspecs", "ls-tree", "-z", commit, "--"}
	for _, m := range modules {
		if m.path != "" {
			args = append(args, m.path)
		}
	}
	text, ok, err := c.readGitOutput(ctx, args...)
	if err != nil || !ok {
		return nil, err
	}
	links := map[string]string{}
	for entry := range strings.SplitSeq(text, "\x00") {
		what, path, _ := strings.Cut(entry, "\t")
		if hash, isLink := strings.CutPrefix(what, "160000 commit "); isLink {
			links[path] = hash
		}
	}
	return links, nil
}

// maxText limits the size of .gitmodules in bytes.
const maxText = 1 << 20

// readGitOutput runs git in the clone and returns its output.
func (c *clone) readGitOutput(ctx context.Context, args ...string) (text string, ok bool, err error) {
	var b boundedBuffer
	_, ok, err = c.runGit(ctx, command{dir: c.dir, args: args, env: []string{"GIT_DIR=" + c.bare}, log: &b})
	return string(b), ok, err
}

type boundedBuffer []byte

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if len(*b)+len(p) > maxText {
		return 0, newFailure("the repository's .gitmodules or .lfsconfig is larger than %d bytes", maxText)
	}
	*b = append(*b, p...)
	return len(p), nil
}

// gitDir returns the directory where git expects the submodule's repository. Only the worker
// has written there so far.
func (s submodule) gitDir(all string) (string, error) {
	if !filepath.IsLocal(s.name) || filepath.Clean(s.name) == "." || strings.Contains(s.name, `\`) {
		return "", newFailure("%q is not a valid name for a submodule", s.name)
	}
	for part := range strings.SplitSeq(s.name, "/") {
		if len(part) > 200 || len(s.name) > 1000 {
			return "", newFailure("its name is too long: %d bytes", len(s.name))
		}
	}
	dir := filepath.Join(all, s.name)
	for d := filepath.Dir(dir); d != all; d = filepath.Dir(d) {
		if _, err := os.Lstat(filepath.Join(d, "HEAD")); err == nil {
			return "", newFailure("its repository would be inside that of another submodule: rename it from %q", s.name)
		}
	}
	return dir, nil
}

// resolveURL returns the address of a submodule.
func (s submodule) resolveURL(parent string) (string, error) {
	return checkNamedAddress(relativeTo(parent, s.url))
}

// checkNamedAddress validates an address that comes from a repository's own files. It returns the
// address without any HTTP user name.
func checkNamedAddress(url string) (string, error) {
	url = gitaddress.WithoutWebUser(url)
	if _, err := gitaddress.Parse(url); err != nil {
		return "", newFailure("%s", err)
	}
	return url, nil
}

// relativeTo resolves an address that begins with ./ or ../, as git does.
func relativeTo(parent, url string) string {
	if !strings.HasPrefix(url, "./") && !strings.HasPrefix(url, "../") {
		return url
	}
	parent = strings.TrimSuffix(parent, "/")
	between := "/"
	for {
		if rest, ok := strings.CutPrefix(url, "./"); ok {
			url = rest
			continue
		}
		rest, up := strings.CutPrefix(url, "../")
		if !up {
			return strings.TrimSuffix(parent+between+url, "/")
		}
		url = rest
		if slash := strings.LastIndex(parent, "/"); slash >= 0 {
			parent = parent[:slash]
		} else if colon := strings.LastIndex(parent, ":"); colon >= 0 { // HOST:repository
			parent = parent[:colon]
			between = ":"
		}
	}
}
