package git

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// This file gives a checkout its branches and tags. The clone is the worker's cached copy of a repository, in the
// directory c.bare. A checkout is one job's copy, made from the clone.
//
// A checkout has the branches and tags that the server has now, as after git clone. So the server is asked even if
// the clone has all commits: releases are often tagged after their commit was built. A request with Bare wants no
// history. Its checkout gets no branches, and only the tags of its own commits.

const (
	branchPrefix = "refs/heads/"
	tagPrefix    = "refs/tags/"
	originPrefix = "refs/remotes/origin/"

	allBranches = "+refs/heads/*:refs/heads/*"
	allTags     = "+refs/tags/*:refs/tags/*"

	maxRefs = 1 << 20
)

// ref is a branch or a tag. An annotated tag has a hash of its own.
type ref struct {
	name   string // refs/...
	hash   string
	target string // the object that an annotated tag names; "" for others
}

// pointsToAny reports whether the ref names one of some commits.
func (r ref) pointsToAny(commits []string) bool {
	return slices.Contains(commits, r.hash) || slices.Contains(commits, r.target)
}

func sortRefs(refs []ref) []ref {
	slices.SortFunc(refs, func(a, b ref) int { return cmp.Compare(a.name, b.name) })
	return refs
}

// refList reads the output of git ls-remote and git show-ref: lines with HASH NAME. The line
// after an annotated tag has the tag's target and a NAME that ends with ^{}.
type refList struct {
	refs   []ref
	head   string // the default branch
	others int    // number of refs that are neither branches nor tags
	rest   []byte // an incomplete line
}

func (l *refList) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	for {
		line, rest, whole := bytes.Cut(l.rest, []byte("\n"))
		if !whole {
			return len(p), nil
		}
		l.addLine(string(line))
		l.rest = rest
		if len(l.refs) > maxRefs {
			return 0, newFailure("the repository has more than %d branches and tags", maxRefs)
		}
	}
}

// addLine parses one line. It keeps only branches, tags and HEAD, and skips other refs and git's
// warnings.
func (l *refList) addLine(line string) {
	if symbolic, ok := strings.CutSuffix(line, "\tHEAD"); ok && strings.HasPrefix(line, "ref: ") {
		l.head = strings.TrimPrefix(symbolic, "ref: ")
		return
	}
	hash, name, _ := strings.Cut(strings.Replace(line, "\t", " ", 1), " ")
	if !isHash(hash) || (!strings.HasPrefix(name, tagPrefix) && !strings.HasPrefix(name, branchPrefix)) {
		l.others++
		return
	}
	if tag, peeled := strings.CutSuffix(name, "^{}"); !peeled {
		l.refs = append(l.refs, ref{name: name, hash: hash})
	} else if n := len(l.refs); n > 0 && l.refs[n-1].name == tag {
		l.refs[n-1].target = hash
	}
}

// listOwnRefs returns the clone's tags and branches, as far as the request needs them, for
// comparison with c.serverRefs. It leaves out those that omitCaseConflicts has omitted.
func (c *clone) listOwnRefs(ctx context.Context, r Request) ([]ref, error) {
	if !r.Tags {
		return nil, nil
	}
	args := []string{"show-ref", "--tags", "--dereference"}
	if r.needsBranches() {
		args = append(args, "--heads")
	}
	var list refList
	output, ok, err := c.runGit(ctx, command{dir: c.dir, log: &list, env: []string{"GIT_DIR=" + c.bare}, args: args})
	hasFailed := err == nil && !ok && output != "" // show-ref also fails, without a message, if there are no refs
	if hasFailed && c.existsOnDisk() {
		err = fmt.Errorf("%w: %s", errDamaged, errorLine(output))
	}
	return sortRefs(slices.DeleteFunc(list.refs, c.isOmitted)), err
}

// outdatedRefspecs returns the refspecs to fetch so that the clone's refs match the server's. A clone
// without history gets only the tags of the requested commits.
func (c *clone) outdatedRefspecs(ctx context.Context, r Request) (refs []string, err error) {
	// On a file system that ignores case, an older git cannot store refs whose names differ only in case.
	if err := c.omitCaseConflicts(); err != nil {
		return nil, err
	}
	own, err := c.listOwnRefs(ctx, r)
	switch {
	case err != nil, slices.Equal(own, c.serverRefs):
		return nil, err
	case r.needsBranches():
		return []string{allTags, allBranches}, nil
	case !c.shallow:
		return []string{allTags}, nil
	}

	// Find the requested commits. A hash in r.Commits may be that of an annotated tag, and then stands for the
	// tag's target. c.commits has the same hashes with tags resolved, as far as the clone has done that.
	commits := slices.Concat(r.Commits, c.commits)
	for _, tag := range c.serverRefs {
		if slices.Contains(r.Commits, tag.hash) && tag.target != "" {
			commits = append(commits, tag.target)
		}
	}

	// Fetch those tags of these commits that the clone lacks, or has with another value.
	for _, tag := range c.serverRefs {
		if tag.pointsToAny(commits) && !slices.Contains(own, tag) {
			refs = append(refs, "+"+tag.name+":"+tag.name)
		}
	}
	return refs, nil
}

// exportedRefs returns the clone's refs that a checkout gets. The clone is locked.
func (c *clone) exportedRefs(ctx context.Context, r Request) ([]ref, error) {
	refs, err := c.listOwnRefs(ctx, r)
	if r.Bare { // keep only the tags of the requested commits, and only if the server still has them
		refs = slices.DeleteFunc(refs, func(tag ref) bool { return !tag.pointsToAny(c.commits) || !slices.Contains(c.serverRefs, tag) })
	}
	return refs, err
}

// writeRefs gives a new repository the refs that git clone would: the tags, the branches as
// origin/*, and the default branch as origin/HEAD and under its own name. HEAD is detached at the
// first of the requested commits, because git-lfs looks there for .lfsconfig before the files exist.
func (c *clone) writeRefs(gitDir string, refs []ref) error {
	head := c.commits[0]
	// write HEAD's reflog too, since tools that stamp a version watch it
	log := fmt.Appendf(nil, "%s %s weir <weir@localhost> 1 +0000\tclone\n", strings.Repeat("0", len(head)), head)
	err := errors.Join(
		os.WriteFile(filepath.Join(gitDir, "HEAD"), []byte(head+"\n"), 0o644),
		os.MkdirAll(filepath.Join(gitDir, "logs"), 0o755),
		os.WriteFile(filepath.Join(gitDir, "logs", "HEAD"), log, 0o644),
	)
	var renamed []ref
	for _, r := range refs {
		if branch, ok := strings.CutPrefix(r.name, branchPrefix); ok {
			if r.name == c.head {
				renamed = append(renamed, r)
				err = errors.Join(err, trackDefaultBranch(gitDir, branch))
			}
			r.name = originPrefix + branch
		}
		renamed = append(renamed, r)
	}
	return errors.Join(err, writePackedRefs(gitDir, sortRefs(renamed)))
}

func trackDefaultBranch(gitDir, branch string) error {
	dir := filepath.Join(gitDir, originPrefix)
	return errors.Join(
		os.MkdirAll(dir, 0o755),
		os.WriteFile(filepath.Join(dir, "HEAD"), []byte("ref: "+originPrefix+branch+"\n"), 0o644),
		appendToFile(filepath.Join(gitDir, "config"),
			fmt.Sprintf("[branch %s]\n\tremote = origin\n\tmerge = %s\n", quoteForGit(branch), quoteForGit(branchPrefix+branch))),
	)
}

// writePackedRefs writes sorted refs to one file, since there may be thousands.
func writePackedRefs(gitDir string, refs []ref) error {
	if len(refs) == 0 {
		return nil
	}
	text := bytes.NewBufferString("# pack-refs with: peeled fully-peeled sorted \n")
	for _, r := range refs {
		fmt.Fprintf(text, "%s %s\n", r.hash, r.name)
		if r.target != "" {
			fmt.Fprintf(text, "^%s\n", r.target)
		}
	}
	return os.WriteFile(filepath.Join(gitDir, "packed-refs"), text.Bytes(), 0o644)
}

// packRefs packs the refs of a fetch into one file.
func (c *clone) packRefs(ctx context.Context) error {
	output, ok, err := c.runInClone(ctx, "pack-refs", "--all")
	if err == nil && !ok {
		err = fmt.Errorf("pack refs of clone: %s", errorLine(output))
	}
	return err
}
