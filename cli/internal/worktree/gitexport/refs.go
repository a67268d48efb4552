package gitexport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
)

// refs holds the branches and tags of a repository that a job may see.
type refs struct {
	listing string // a text that changes whenever HEAD, a branch or a tag does

	indexFile, excludeFile, attributesFile, shallowFile string
	objectFormat                                        string

	head       string            // HEAD's commit; empty before the first commit
	shortHead  string            // head, as git abbreviates it in the user's repository
	branch     string            // the checked-out branch; empty if HEAD is detached
	upstream   string            // the upstream of the checked-out branch
	remoteHead string            // the default branch of origin
	branches   map[string]string // the commits of the current and the default branch, by their full names
	tags       []tag
	objects    map[string]string // of all listed refs, sent or not, by their full names

	// These are empty without Scope.AllRefs, and are no part of listing.
	all     []ref
	fetched []fetchedRef
}

type tag struct {
	name, object, commit string
	isOfTag              bool // the tag points to another tag, whose id is in commit
}

// readRefs asks git for HEAD, the refs, the object format and the paths of the repository's own files. It also
// works before the first commit, when refs.head stays empty.
func (x *export) readRefs(ctx context.Context) (*refs, error) {
	var about, listed string
	var asks errgroup.Group
	asks.Go(func() (err error) {
		about, err = x.runGit(ctx, nil, "rev-parse", "--git-path", "index", "--git-path", "info/exclude", "--git-path", "info/attributes",
			"--git-path", "shallow", "--show-object-format", "--short", "--revs-only", "HEAD")
		// Before the first commit, rev-parse fails at HEAD, but has printed the five lines before
		// it.
		if strings.Count(about, "\n") >= 5 {
			return nil
		}
		return cmp.Or(err, fmt.Errorf("git rev-parse in %s has answered %q", x.from, about))
	})
	asks.Go(func() (err error) {
		args := []string{"for-each-ref", "--format=%(refname) %(objectname) %(*objectname) %(symref) %(upstream) %(*objecttype)"}
		if !x.scope.AllRefs {
			args = append(args, "refs/tags", "refs/heads", "refs/remotes/origin")
		}
		listed, err = x.runGit(ctx, nil, args...)
		return err
	})
	if err := asks.Wait(); err != nil {
		return nil, err
	}
	lines := strings.Split(about, "\n")
	if strings.HasPrefix(lines[4], "--") { // git rev-parse repeats an option that it does not know
		return nil, errors.New("this machine's git is too old: install git 2.25 or later")
	}
	r := &refs{
		indexFile: x.makeAbsolute(lines[0]), excludeFile: x.makeAbsolute(lines[1]), attributesFile: x.makeAbsolute(lines[2]),
		shallowFile: x.makeAbsolute(lines[3]), objectFormat: lines[4], shortHead: lines[5], branch: ReadBranch(ctx, x.from),
	}
	r.chooseRefs(listed)
	all := parseAllRefs(listed)
	r.objects = make(map[string]string, len(all))
	for _, each := range all {
		r.objects[each.name] = each.object
	}
	if x.scope.AllRefs {
		r.all = all
		r.fetched = x.readFetchHead()
	}
	r.head = r.branches[r.branch]
	if r.head == "" && r.shortHead != "" {
		out, err := x.runGit(ctx, nil, "rev-parse", "--verify", "HEAD")
		if err != nil {
			return nil, err
		}
		r.head = strings.TrimSpace(out)
	}
	r.listing = fmt.Sprint(r.objectFormat, r.head, r.shortHead, r.branch, r.upstream, r.remoteHead, r.branches, r.tags)
	// On a disk that ignores case, git checkout Fix accepts the branch fix, and git lists no Fix.
	// Add it after making the listing, which is part of Identity.
	if r.branch != "" && r.head != "" {
		r.branches[r.branch] = r.head
	}
	return r, nil
}

// ReadHead returns the commit that is checked out in dir, or "" if there is none.
func ReadHead(ctx context.Context, dir string) string {
	out, _ := gitcmd.Run(ctx, dir, nil, "rev-parse", "--quiet", "--verify", "HEAD") // fails outside a repository
	return strings.TrimSpace(out)
}

// ReadBranch returns the full name of the branch that the working tree at repoRoot has checked out, or "".
func ReadBranch(ctx context.Context, repoRoot string) string {
	gitDir := gitcmd.FindGitDir(repoRoot)
	head, _ := os.ReadFile(filepath.Join(gitDir, "HEAD"))
	branch, isBranch := strings.CutPrefix(strings.TrimSpace(string(head)), "ref: ")
	if isBranch {
		// In the usual case the branch is a loose ref file with a commit, and there is no need to
		// run git.
		commit, err := os.ReadFile(filepath.Join(gitDir, filepath.FromSlash(branch)))
		if err == nil && !strings.HasPrefix(string(commit), "ref:") {
			return branch
		}
	}
	out, _ := gitcmd.Run(ctx, repoRoot, nil, "symbolic-ref", "--quiet", "HEAD") // fails if HEAD is detached
	return strings.TrimSpace(out)
}

// chooseRefs parses the output of git for-each-ref. It keeps the tags, the current branch, and both
// the local and origin's version of the default branch.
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
	// Keep an upstream with the same name as the branch, so that git status can compare the two.
	if r.upstream == remote+strings.TrimPrefix(r.branch, local) {
		wanted = append(wanted, r.upstream)
	}
	r.branches = all
	maps.DeleteFunc(r.branches, func(name, _ string) bool { return !slices.Contains(wanted, name) })
}

// describeHead returns a text that changes with each commit and checkout.
func (r *refs) describeHead() string { return strings.TrimSpace(r.head + " " + r.branch) }

// addRefs adds HEAD, its reflog, the branches and the tags to the export. Builds watch these files
// to detect that their version has changed.
func (x *export) addRefs(files exportFiles, h *history) {
	const maxLooseTags = 16
	r := x.refs
	files["HEAD"] = []byte(r.head + "\n")
	if r.branch != "" {
		files["HEAD"] = []byte("ref: " + r.branch + "\n")
	}
	if r.head != "" {
		files["logs/HEAD"] = fmt.Appendf(nil, "%s %s weir <weir@localhost> 1 +0000\tupload: %s\n",
			strings.Repeat("0", len(r.head)), r.head, r.describeHead())
	}
	var packed []byte
	hasTwins := r.hasTwinBranches()
	for _, name := range slices.Sorted(maps.Keys(r.branches)) {
		if hasTwins {
			packed = fmt.Appendf(packed, "%s %s\n", r.branches[name], name)
		}
		if !hasTwins || name == r.branch { // the worker looks for the current branch in its own file
			files[name] = []byte(r.branches[name] + "\n")
		}
	}
	if r.branches[r.remoteHead] != "" {
		files["refs/remotes/origin/HEAD"] = []byte("ref: " + r.remoteHead + "\n")
	}
	// Give the pinned commit a ref. Otherwise git submodule update would try to fetch it.
	if h.pinned != "" {
		files["refs/weir/pinned"] = []byte(h.pinned + "\n")
	}
	looseTags := 0
	for _, t := range h.tags {
		packed = fmt.Appendf(packed, "%s %s\n", t.object, t.name)
		// Also write a tag of HEAD as a loose file, as git tag does.
		if t.commit == r.head && looseTags < maxLooseTags && isPortableRef(t.name) {
			files[t.name] = []byte(t.object + "\n")
			looseTags++
		}
	}
	files["packed-refs"] = packed
	if len(h.shallow) > 0 {
		files["shallow"] = []byte(strings.Join(h.shallow, "\n") + "\n")
	}
}

// hasTwinBranches reports whether a worker's disk may be unable to hold a file for each branch, as
// for Main beside main, or Main/fix beside main.
func (r *refs) hasTwinBranches() bool {
	for name := range r.branches {
		for other := range r.branches {
			if name != other && tree.IsWithin(tree.FoldName(name), tree.FoldName(other)) {
				return true
			}
		}
	}
	return false
}

// isPortableRef reports whether a ref's name is a valid file name on every system, and cannot
// collide there with another portable name.
func isPortableRef(name string) bool {
	return strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789/.-_+") == ""
}

// addConfig adds the export's git configuration, which weir generates instead of copying the
// user's.
func (x *export) addConfig(files exportFiles) {
	r := x.refs
	config := fmt.Appendf(nil,
		"[core]\n\trepositoryformatversion = 0\n\tabbrev = %d\n%s[gc]\n\tauto = 0\n[maintenance]\n\tauto = false\n",
		cmp.Or(len(r.shortHead), 7), x.settings)
	if r.objectFormat != "sha1" {
		config = fmt.Appendf(config, "[core]\n\trepositoryformatversion = 1\n[extensions]\n\tobjectformat = %s\n", r.objectFormat)
	}
	// Windows has no executable bit, so git there would report every script as modified. This
	// condition matches a path with a drive letter, so it applies only on Windows.
	config = append(config, "[includeIf \"gitdir:[A-Za-z]:/\"]\n\tpath = weir-windows\n"...)
	files["weir-windows"] = []byte("[core]\n\tfileMode = false\n")
	for _, name := range x.nested {
		config = fmt.Appendf(config, "[submodule]\n\tactive = \":(literal)%s\"\n", escapeConfigValue(name))
	}
	theirs, isOrigin := strings.CutPrefix(r.upstream, "refs/remotes/origin/")
	hasUpstream := isOrigin && r.hasBranch(r.upstream)
	if hasUpstream || len(x.origins) > 0 {
		config = fmt.Appendf(config, "[remote \"origin\"]\n\tfetch = +refs/heads/*:refs/remotes/origin/*\n%s", formatOrigin(x.origins))
	}
	if hasUpstream {
		config = fmt.Appendf(config, "[branch \"%s\"]\n\tremote = origin\n\tmerge = \"refs/heads/%s\"\n",
			escapeConfigValue(strings.TrimPrefix(r.branch, "refs/heads/")), escapeConfigValue(theirs))
	}
	// Put the filters in a separate file, so that git lfs install --local finds no conflicting
	// setting.
	if len(x.filters) > 0 {
		config = append(config, "[include]\n\tpath = weir-filters\n"...)
	}
	for _, name := range x.filters {
		files["weir-filters"] = fmt.Appendf(files["weir-filters"], "[filter \"%s\"]\n\tsmudge = \"%s\"\n", escapeConfigValue(name), missingFilter)
	}
	files["config"] = config
}

// missingFilter replaces each of the user's smudge filters, such as LFS or git-crypt, in a job. A
// file that git checks out without the real filter is a pointer or is encrypted, and must not be
// written back over the user's file. So the filter creates the same marker files as missingScript.
const missingFilter = "if test -e .git/index.lock; then : >>.git/" + layers.MissedHistory + "; mkdir -p .git/logs/refs; " +
	": >>.git/logs/refs/stash; fi; cat"

// addMissingRemote adds missingRemote to the configuration.
func addMissingRemote(files exportFiles) {
	// Use an included file. Most libraries that parse git's configuration skip includes, and so do
	// not see this remote.
	files["config"] = append(files["config"], "[include]\n\tpath = weir-remote\n"...)
	files["weir-remote"] = []byte(missingRemote)
	files["weir-missing"] = []byte(missingScript)
}

// missingRemote is git configuration that makes the export a partial clone. In an ordinary
// repository, some commands treat a missing tree as empty. In a partial clone git asks the remote
// "weir" for the tree, which runs missingScript.
//
// The file protocol is allowed because git submodule would otherwise forbid it. The second remote
// exists because git fetch and git push would choose "weir" if it were the only one. allowFilter
// lets pip clone the export. In a linked worktree, .git is no directory.
const missingRemote = `[remote "weir"]
	url = .
	uploadpack = "dir=.git; test -d .git || dir=$(git rev-parse --git-common-dir); exec sh \"$dir/weir-missing\""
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

// missingScript runs when git in a job needs an object that was not sent. It prints an explanation,
// and creates a marker file for the worker.
//
// If the index is locked, git is changing files and may have deleted some already. Before version
// 2.39 git would even continue and succeed, so the script removes the lock. git restore does not
// notice that, so the script also kills git, if /proc shows which process started the fetch.
//
// Workers of release 0.4.0 do not know the marker file, but they withhold the changes of a command
// that created a reflog for the stash. So the script creates that reflog too.
const missingScript = `echo 'weir: git needs older files or other commits than this job was sent' >&2
test -e "${0%/*}/` + layers.HeldBack + `" && cat "${0%/*}/` + layers.HeldBack + `" >&2
echo 'weir: ` + layers.MissedHistoryAdvice + `' >&2
: >>"${0%/*}/` + layers.MissedHistory + `"
if rm .git/index.lock 2>&-; then
	mkdir -p .git/logs/refs && : >>.git/logs/refs/stash
	if git version | grep -Eq ' 2\.([12][0-9]|3[0-8])\.' && test -e /proc/$PPID/stat; then
		read -r pid name state asker rest </proc/$PPID/stat
		grep -qx git /proc/$asker/comm && kill $asker
	fi
fi
exit 1
`
