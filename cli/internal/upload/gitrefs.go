package upload

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/gitcmd"
	"github.com/weirbuild/weir/proto/layers"
)

// refs are the names of a repository that a job may see.
type refs struct {
	listing string // all that the rest was read from

	indexFile, excludeFile, attributesFile, shallowFile string
	objectFormat                                        string

	head       string            // a commit; "": there is none yet
	shortHead  string            // as git abbreviates it here
	branch     string            // that HEAD names; "": it is detached
	upstream   string            // of that branch
	remoteHead string            // the default branch, as origin has named it
	branches   map[string]string // the commits of the current and the default branch, by their full names
	tags       []tag
}

type tag struct {
	name, object, commit string
	isOfTag              bool // then commit is another tag
}

func (x *export) readRefs(ctx context.Context) (*refs, error) {
	var about, listed string
	var asks errgroup.Group
	asks.Go(func() (err error) {
		about, err = x.runGit(ctx, nil, "rev-parse", "--git-path", "index", "--git-path", "info/exclude", "--git-path", "info/attributes",
			"--git-path", "shallow", "--show-object-format", "--short", "--revs-only", "HEAD")
		if strings.Count(about, "\n") >= 5 { // it fails at the end if there is no commit yet
			return nil
		}
		return cmp.Or(err, fmt.Errorf("git rev-parse in %s has answered %q", x.from, about))
	})
	asks.Go(func() (err error) {
		listed, err = x.runGit(ctx, nil, "for-each-ref", "--format=%(refname) %(objectname) %(*objectname) %(symref) %(upstream) %(*objecttype)",
			"refs/tags", "refs/heads", "refs/remotes/origin")
		return err
	})
	if err := asks.Wait(); err != nil {
		return nil, err
	}
	lines := strings.Split(about, "\n")
	r := &refs{
		indexFile: x.makeAbsolute(lines[0]), excludeFile: x.makeAbsolute(lines[1]), attributesFile: x.makeAbsolute(lines[2]),
		shallowFile: x.makeAbsolute(lines[3]), objectFormat: lines[4], shortHead: lines[5], branch: ReadBranch(ctx, x.from),
	}
	r.chooseRefs(listed)
	r.head = r.branches[r.branch]
	if r.head == "" && r.shortHead != "" {
		out, err := x.runGit(ctx, nil, "rev-parse", "--verify", "HEAD")
		if err != nil {
			return nil, err
		}
		r.head = strings.TrimSpace(out)
	}
	r.listing = fmt.Sprint(r.objectFormat, r.head, r.shortHead, r.branch, r.upstream, r.remoteHead, r.branches, r.tags)
	return r, nil
}

// ReadBranch returns the full name of the branch that the working tree at top has checked out, or "".
func ReadBranch(ctx context.Context, top string) string {
	gitDir := gitcmd.FindGitDir(top)
	head, _ := os.ReadFile(filepath.Join(gitDir, "HEAD"))
	branch, isBranch := strings.CutPrefix(strings.TrimSpace(string(head)), "ref: ")
	if isBranch {
		// The usual case needs no process: the branch is a file with a commit.
		commit, err := os.ReadFile(filepath.Join(gitDir, filepath.FromSlash(branch)))
		if err == nil && !strings.HasPrefix(string(commit), "ref:") {
			return branch
		}
	}
	out, _ := runGit(ctx, top, nil, "symbolic-ref", "--quiet", "HEAD") // it fails if HEAD is detached
	return strings.TrimSpace(out)
}

// chooseRefs keeps the tags, the current branch, and the default branch: both the user's and that of origin.
func (r *refs) chooseRefs(listed string) {
	const local, remote = "refs/heads/", "refs/remotes/origin/"
	all := map[string]string{}
	for line := range strings.Lines(listed) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), " ")
		switch name := fields[0]; {
		case strings.HasPrefix(name, "refs/tags/"):
			r.tags = append(r.tags, tag{name: name, object: fields[1], commit: cmp.Or(fields[2], fields[1]), isOfTag: fields[5] == "tag"})
		case name == remote+"HEAD":
			r.remoteHead = fields[3]
		default:
			all[name] = fields[1]
			if name == r.branch {
				r.upstream = fields[4]
			}
		}
	}
	names := []string{strings.TrimPrefix(r.remoteHead, remote), "main", "master", "trunk"}
	wanted := []string{r.branch}
	for _, prefix := range []string{remote, local} {
		if i := slices.IndexFunc(names, func(name string) bool { return all[prefix+name] != "" }); i >= 0 {
			wanted = append(wanted, local+names[i], remote+names[i])
			break
		}
	}
	if r.upstream == remote+strings.TrimPrefix(r.branch, local) { // the same branch, for git status
		wanted = append(wanted, r.upstream)
	}
	r.branches = all
	maps.DeleteFunc(r.branches, func(name, _ string) bool { return !slices.Contains(wanted, name) })
}

// describeHead returns a text that changes with each commit and checkout.
func (r *refs) describeHead() string { return strings.TrimSpace(r.head + " " + r.branch) }

// addRefs adds the files that name commits. Builds watch them to learn when their version has changed.
func (x *export) addRefs(h *history) {
	const maxLooseTags = 16
	r := x.refs
	x.files["HEAD"] = []byte(r.head + "\n")
	if r.branch != "" {
		x.files["HEAD"] = []byte("ref: " + r.branch + "\n")
	}
	if r.head != "" {
		x.files["logs/HEAD"] = fmt.Appendf(nil, "%s %s weir <weir@localhost> 1 +0000\tupload: %s\n", strings.Repeat("0", len(r.head)), r.head, r.describeHead())
	}
	for name, commit := range r.branches {
		x.files[name] = []byte(commit + "\n")
	}
	if r.branches[r.remoteHead] != "" {
		x.files["refs/remotes/origin/HEAD"] = []byte("ref: " + r.remoteHead + "\n")
	}
	if h.pinned != "" { // git submodule update fetches a commit that no ref leads to
		x.files["refs/weir/pinned"] = []byte(h.pinned + "\n")
	}
	var packed []byte
	looseTags := 0
	for _, t := range h.tags {
		packed = fmt.Appendf(packed, "%s %s\n", t.object, t.name)
		if t.commit == r.head && looseTags < maxLooseTags && isPortableRef(t.name) { // as git tag leaves it
			x.files[t.name] = []byte(t.object + "\n")
			looseTags++
		}
	}
	x.files["packed-refs"] = packed
	if len(h.shallow) > 0 {
		x.files["shallow"] = []byte(strings.Join(h.shallow, "\n") + "\n")
	}
}

// isPortableRef reports whether a ref can be a file on every system, beside others of which that is true.
func isPortableRef(name string) bool {
	return strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789/.-_+") == ""
}

// addConfig adds a configuration of weir's own.
func (x *export) addConfig() {
	r := x.refs
	config := fmt.Appendf(nil, "[core]\n\trepositoryformatversion = 0\n\tabbrev = %d\n%s[gc]\n\tauto = 0\n[maintenance]\n\tauto = false\n", cmp.Or(len(r.shortHead), 7), x.settings)
	if r.objectFormat != "sha1" {
		config = fmt.Appendf(config, "[core]\n\trepositoryformatversion = 1\n[extensions]\n\tobjectformat = %s\n", r.objectFormat)
	}
	// Windows has no executable bit, so git there would call every script modified. A drive letter tells that system.
	config = append(config, "[includeIf \"gitdir:[A-Za-z]:/\"]\n\tpath = weir-windows\n"...)
	x.files["weir-windows"] = []byte("[core]\n\tfileMode = false\n")
	for _, name := range x.nested {
		config = fmt.Appendf(config, "[submodule]\n\tactive = \":(literal)%s\"\n", escapeConfigValue(name))
	}
	theirs, isOrigin := strings.CutPrefix(r.upstream, "refs/remotes/origin/")
	hasUpstream := isOrigin && r.branches[r.upstream] != ""
	if hasUpstream || len(x.origins) > 0 {
		config = fmt.Appendf(config, "[remote \"origin\"]\n\tfetch = +refs/heads/*:refs/remotes/origin/*\n%s", formatOrigin(x.origins))
	}
	if hasUpstream {
		config = fmt.Appendf(config, "[branch \"%s\"]\n\tremote = origin\n\tmerge = \"refs/heads/%s\"\n",
			escapeConfigValue(strings.TrimPrefix(r.branch, "refs/heads/")), escapeConfigValue(theirs))
	}
	if len(x.filters) > 0 { // in a file of their own, so that git lfs install --local finds no conflict
		config = append(config, "[include]\n\tpath = weir-filters\n"...)
	}
	for _, name := range x.filters {
		x.files["weir-filters"] = fmt.Appendf(x.files["weir-filters"], "[filter \"%s\"]\n\tsmudge = \"%s\"\n", escapeConfigValue(name), missingFilter)
	}
	x.files["config"] = config
}

// missingFilter stands for a filter of the user's, such as LFS or git-crypt. A file that git checks out without it is a
// pointer or is encrypted, and must not replace the user's. So it leaves the marks of missingScript.
const missingFilter = "if test -e .git/index.lock; then : >>.git/" + layers.MissedHistory + "; mkdir -p .git/logs/refs; : >>.git/logs/refs/stash; fi; cat"

// addMissingRemote adds missingRemote to the configuration.
func (x *export) addMissingRemote() {
	// Most of the libraries that read git's configuration skip this, and so see no remote.
	x.files["config"] = append(x.files["config"], "[include]\n\tpath = weir-remote\n"...)
	x.files["weir-remote"] = []byte(missingRemote)
	x.files["weir-missing"] = []byte(missingScript)
}

// missingRemote makes the copy a partial clone. In any other repository, some commands take a missing tree for an
// empty one. Here git asks this remote for it, which runs missingScript. git submodule would forbid its protocol.
// Without a second remote, git fetch and git push would choose this one. The filter lets pip clone the copy.
const missingRemote = `[remote "weir"]
	url = .
	uploadpack = exec sh .git/weir-missing
	promisor = true
	partialCloneFilter = blob:none
	skipDefaultUpdate = true
	receivepack = false
[remote "weir-unused"]
	skipDefaultUpdate = true
[uploadpack]
	allowFilter = true
[protocol "file"]
	allow = always
`

// missingScript says why an object is missing, and leaves a mark for the worker. A git that has locked the index is changing
// files, and may have deleted some already. Before version 2.39 it would even go on and succeed, so it loses its lock.
// git restore does not notice that. It is ended, if /proc tells which process has started the fetch that runs the script.
// A worker of release 0.4.0 knows no mark, but withholds the changes of a command that has made a log of the stash.
const missingScript = `echo 'weir: git needs older files or other commits than this job was sent' >&2
test -e .git/` + layers.HeldBack + ` && cat .git/` + layers.HeldBack + ` >&2
echo 'weir: see docs/reference/exec.md#git' >&2
: >>.git/` + layers.MissedHistory + `
if rm .git/index.lock 2>&-; then
	mkdir -p .git/logs/refs && : >>.git/logs/refs/stash
	if git version | grep -Eq ' 2\.([12][0-9]|3[0-8])\.' && test -e /proc/$PPID/stat; then
		read -r pid name state asker rest </proc/$PPID/stat
		grep -qx git /proc/$asker/comm && kill $asker
	fi
fi
exit 1
`
