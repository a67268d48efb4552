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
	"sync"

	"golang.org/x/sync/errgroup"
)

// refs are the names of a repository that a job may see.
type refs struct {
	listing string // all that the rest was read from

	indexFile, excludeFile, shallowFile string
	objectFormat                        string

	head       string            // a commit; "": there is none yet
	shortHead  string            // as git abbreviates it here
	branch     string            // that HEAD names; "": it is detached
	upstream   string            // of that branch
	remoteHead string            // the default branch, as origin has named it
	branches   map[string]string // the commits of the current and the default branch, by their full names
	tags       []tag
}

type tag struct{ name, object, commit string }

func (x *export) readRefs(ctx context.Context) (*refs, error) {
	var about, listed string
	var asks errgroup.Group
	asks.Go(func() (err error) {
		about, err = x.runGit(ctx, nil, "rev-parse", "--git-path", "index", "--git-path", "info/exclude", "--git-path", "shallow", "--show-object-format", "--short", "--revs-only", "HEAD")
		if strings.Count(about, "\n") >= 4 { // it fails at the end if there is no commit yet
			return nil
		}
		return cmp.Or(err, fmt.Errorf("git rev-parse in %s has answered %q", x.from, about))
	})
	asks.Go(func() (err error) {
		listed, err = x.runGit(ctx, nil, "for-each-ref", "--format=%(refname) %(objectname) %(*objectname) %(symref) %(upstream)", "refs/tags", "refs/heads", "refs/remotes/origin")
		return err
	})
	if err := asks.Wait(); err != nil {
		return nil, err
	}
	lines := strings.Split(about, "\n")
	r := &refs{
		indexFile: x.makeAbsolute(lines[0]), excludeFile: x.makeAbsolute(lines[1]), shallowFile: x.makeAbsolute(lines[2]), objectFormat: lines[3],
		shortHead: lines[4], branch: ReadBranch(ctx, x.from),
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
	gitDir := findGitDir(top)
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
			r.tags = append(r.tags, tag{name: name, object: fields[1], commit: cmp.Or(fields[2], fields[1])})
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

// history is the part of a repository that a job gets.
type history struct {
	commits    []string
	shallow    []string // those whose parents are left out
	snapshots  []string // those whose files it gets too
	tags       []tag
	tagObjects []string
}

// selectHistory finds the commits that git needs to count from the nearest tag, and to find where HEAD has left
// the default branch. alreadyShallow are those whose parents the user lacks.
func (x *export) selectHistory(ctx context.Context, alreadyShallow []string) (*history, error) {
	h, head := &history{}, x.refs.head
	tips := slices.Compact(slices.Sorted(maps.Values(x.refs.branches)))
	if head != "" && !slices.Contains(tips, head) {
		tips = append(tips, head)
	}
	if len(tips) == 0 {
		return h, nil
	}
	h.snapshots = slices.Clone(tips)
	ends := slices.Clone(tips) // where the walks of git end: it must see how they are related
	for _, other := range tips {
		if other == head || head == "" {
			continue
		}
		bases, _ := x.runGit(ctx, nil, "merge-base", "--all", head, other) // it fails if there is none
		h.snapshots, ends = append(h.snapshots, strings.Fields(bases)...), append(ends, x.listBoundary(ctx, head+"..."+other)...)
	}
	for _, described := range x.findNearestTags(ctx) {
		ends = append(append(ends, described), x.listBoundary(ctx, described+".."+head)...)
	}
	slices.Sort(ends)
	base, _ := x.runGit(ctx, nil, append([]string{"merge-base", "--octopus"}, slices.Compact(ends)...)...)
	walk := tips
	base = strings.TrimSpace(base)
	if base != "" {
		walk = append(slices.Clone(tips), "^"+base)
	}
	out, err := x.runGit(ctx, walk, "rev-list", "--parents", "--stdin")
	if err != nil {
		return nil, err
	}
	hasParents := map[string]bool{} // of all commits that are sent
	for line := range strings.Lines(out) {
		commit, _, _ := strings.Cut(strings.TrimSpace(line), " ")
		hasParents[commit] = !slices.Contains(alreadyShallow, commit)
	}
	for _, commit := range slices.Concat(strings.Fields(out), h.snapshots) {
		if _, isKnown := hasParents[commit]; !isKnown {
			hasParents[commit] = false
		}
	}
	h.commits = slices.Sorted(maps.Keys(hasParents))
	h.shallow = slices.DeleteFunc(slices.Clone(h.commits), func(commit string) bool { return hasParents[commit] })
	for _, t := range x.refs.tags {
		if _, isSent := hasParents[t.commit]; isSent {
			h.tags, h.tagObjects = append(h.tags, t), append(h.tagObjects, t.object)
		}
	}
	return h, x.keepRootsWhole(ctx, h, alreadyShallow)
}

// keepRootsWhole does not call a commit shallow that has no parents. Tools warn of shallow repositories.
func (x *export) keepRootsWhole(ctx context.Context, h *history, alreadyShallow []string) error {
	if len(h.shallow) == 0 {
		return nil
	}
	roots, err := x.runGit(ctx, h.shallow, "rev-list", "--no-walk", "--max-parents=0", "--stdin")
	h.shallow = slices.DeleteFunc(h.shallow, func(commit string) bool {
		return strings.Contains(roots, commit) && !slices.Contains(alreadyShallow, commit)
	})
	return err
}

// listBoundary returns the commits at which a range ends.
func (x *export) listBoundary(ctx context.Context, commits string) (boundary []string) {
	out, _ := x.runGit(ctx, nil, "rev-list", "--boundary", commits, "--") // the walk that follows reports a damaged history
	for line := range strings.FieldsSeq(out) {
		if commit, isBoundary := strings.CutPrefix(line, "-"); isBoundary {
			boundary = append(boundary, commit)
		}
	}
	return boundary
}

// findNearestTags returns the commits by whose tags the usual forms of git describe name HEAD.
func (x *export) findNearestTags(ctx context.Context) (commits []string) {
	if x.refs.head == "" || len(x.refs.tags) == 0 {
		return nil
	}
	forms := [][]string{nil, {"--tags"}, {"--tags", "--match=*[0-9]*"}, {"--tags", "--match=v[0-9]*"}, {"--match=v[0-9]*"}}
	names := make([]string, len(forms))
	var asks sync.WaitGroup
	for i, form := range forms {
		asks.Go(func() {
			names[i], _ = x.runGit(ctx, nil, slices.Concat([]string{"describe", "--abbrev=0"}, form, []string{x.refs.head})...) // it fails if no tag fits
		})
	}
	asks.Wait()
	for _, t := range x.refs.tags {
		if slices.Contains(names, strings.TrimPrefix(t.name, "refs/tags/")+"\n") && !slices.Contains(commits, t.commit) {
			commits = append(commits, t.commit)
		}
	}
	return commits
}

// addRefs adds the files that name commits, and a configuration of weir's own.
func (x *export) addRefs(h *history) {
	r := x.refs
	x.files["HEAD"] = []byte(r.head + "\n")
	if r.branch != "" {
		x.files["HEAD"] = []byte("ref: " + r.branch + "\n")
	}
	for name, commit := range r.branches {
		x.files[name] = []byte(commit + "\n")
	}
	if r.branches[r.remoteHead] != "" {
		x.files["refs/remotes/origin/HEAD"] = []byte("ref: " + r.remoteHead + "\n")
	}
	var tags []byte
	for _, t := range h.tags {
		tags = fmt.Appendf(tags, "%s %s\n", t.object, t.name)
	}
	x.files["packed-refs"] = tags
	if len(h.shallow) > 0 {
		x.files["shallow"] = []byte(strings.Join(h.shallow, "\n") + "\n")
	}
	config := fmt.Appendf(nil, "[core]\n\trepositoryformatversion = 0\n\tabbrev = %d\n%s[gc]\n\tauto = 0\n[maintenance]\n\tauto = false\n", cmp.Or(len(r.shortHead), 7), x.settings)
	if r.objectFormat != "sha1" {
		config = fmt.Appendf(config, "[core]\n\trepositoryformatversion = 1\n[extensions]\n\tobjectformat = %s\n", r.objectFormat)
	}
	// Windows has no executable bit, so git there would call every script modified. A drive letter tells that system.
	config = append(config, "[includeIf \"gitdir:[A-Za-z]:/\"]\n\tpath = weir-windows\n"...)
	x.files["weir-windows"] = []byte("[core]\n\tfileMode = false\n")
	quote := strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", `\n`).Replace
	for _, name := range x.nested {
		config = fmt.Appendf(config, "[submodule]\n\tactive = \":(literal)%s\"\n", quote(name))
	}
	if theirs, isOrigin := strings.CutPrefix(r.upstream, "refs/remotes/origin/"); isOrigin && r.branches[r.upstream] != "" {
		config = fmt.Appendf(config, "[remote \"origin\"]\n\tfetch = +refs/heads/*:refs/remotes/origin/*\n[branch \"%s\"]\n\tremote = origin\n\tmerge = \"refs/heads/%s\"\n",
			quote(strings.TrimPrefix(r.branch, "refs/heads/")), quote(theirs))
	}
	x.files["config"] = config
}
