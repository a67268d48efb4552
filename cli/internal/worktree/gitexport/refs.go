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
)

// refs holds the branches and tags of a repository that a job may see.
type refs struct {
	listing string // a text that changes whenever HEAD, a branch or a tag does

	repositoryFacts

	head       string            // HEAD's commit; empty before the first commit
	branch     string            // the checked-out branch; empty if HEAD is detached
	upstream   string            // the upstream of the checked-out branch
	remoteHead string            // the default branch of origin
	branches   map[string]string // the commits of the current and the default branch, by their full names
	tags       []tag
	objects    map[string]string // of all listed refs, sent or not, by their full names

	// These are no part of listing.
	all       []ref
	fetched   []fetchedRef
	fetchHead []fetchedRef // fetched, with the lines that are not sent
}

// repositoryFacts is what git rev-parse says about a repository.
type repositoryFacts struct {
	indexFile, excludeFile, attributesFile, shallowFile string

	objectFormat string
	shortHead    string // HEAD's commit, as git abbreviates it there; empty before the first commit
}

// listedRef is a line of git for-each-ref.
type listedRef struct {
	ref
	upstream string
}

type tag struct {
	name, object, commit string
	isOfTag              bool // the tag points to another tag, whose id is in commit
}

// readRefs asks git for HEAD, the refs, the object format and the paths of the repository's own files. It also
// works before the first commit, when refs.head stays empty.
func (x *export) readRefs(ctx context.Context) (*refs, error) {
	r := &refs{}
	var listed []listedRef
	var asks errgroup.Group
	asks.Go(func() (err error) {
		r.repositoryFacts, err = x.readRepositoryFacts(ctx)
		return err
	})
	asks.Go(func() (err error) {
		listed, err = x.listRefs(ctx)
		return err
	})
	if err := asks.Wait(); err != nil {
		return nil, err
	}
	r.branch = ReadBranch(ctx, x.from)
	r.chooseRefs(listed)
	r.all = dropStash(listed)
	r.objects = make(map[string]string, len(r.all))
	for _, each := range r.all {
		r.objects[each.name] = each.object
	}
	r.fetchHead = x.readFetchHead()
	r.fetched = slices.Clone(r.fetchHead)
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

func (x *export) readRepositoryFacts(ctx context.Context) (repositoryFacts, error) {
	out, err := x.runGit(ctx, nil, "rev-parse", "--git-path", "index", "--git-path", "info/exclude", "--git-path", "info/attributes",
		"--git-path", "shallow", "--show-object-format", "--short", "--revs-only", "HEAD")
	// Before the first commit, rev-parse fails at HEAD, but has printed the five lines before it.
	lines := strings.Split(out, "\n")
	if len(lines) < 6 {
		return repositoryFacts{}, cmp.Or(err, fmt.Errorf("git rev-parse in %s has answered %q", x.from, out))
	}
	facts := repositoryFacts{
		indexFile:      x.makeAbsolute(lines[0]),
		excludeFile:    x.makeAbsolute(lines[1]),
		attributesFile: x.makeAbsolute(lines[2]),
		shallowFile:    x.makeAbsolute(lines[3]),
		objectFormat:   lines[4],
		shortHead:      lines[5],
	}
	if strings.HasPrefix(facts.objectFormat, "--") { // git rev-parse repeats an option that it does not know
		return repositoryFacts{}, errors.New("this machine's git is too old: install git 2.25 or later")
	}
	return facts, nil
}

func (x *export) listRefs(ctx context.Context) (listed []listedRef, err error) {
	out, err := x.runGit(ctx, nil, "for-each-ref", "--format=%(refname) %(objectname) %(symref) %(upstream) %(*objectname) %(*objecttype)")
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(out) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), " ")
		listed = append(listed, listedRef{
			ref:      ref{name: fields[0], object: fields[1], target: fields[2], taggedObject: fields[4], taggedType: fields[5]},
			upstream: fields[3],
		})
	}
	return listed, nil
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

// chooseRefs keeps the tags, the current branch, and both the local and origin's version of the
// default branch.
func (r *refs) chooseRefs(listed []listedRef) {
	const local, remote = "refs/heads/", "refs/remotes/origin/"
	all := map[string]string{}
	for _, each := range listed {
		switch {
		case strings.HasPrefix(each.name, "refs/tags/"):
			commit := cmp.Or(each.taggedObject, each.object)
			r.tags = append(r.tags, tag{name: each.name, object: each.object, commit: commit, isOfTag: each.taggedType == "tag"})
		case each.name == remote+"HEAD":
			r.remoteHead = each.target
		default:
			all[each.name] = each.object
			if each.name == r.branch {
				r.upstream = each.upstream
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
