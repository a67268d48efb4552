package git

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// checkoutBuilder creates the repositories of one checkout from the cached clones: the job's own and
// those of its submodules.
type checkoutBuilder struct {
	*Source
	log      io.Writer
	merges   bool     // the job merges commits
	needsAll bool     // copy of Request.NeedsAll
	modules  int      // number of submodules seen so far
	grown    []string // the clones into which something was fetched
}

// Limits on submodules.
const (
	maxModules = 1000
	maxDepth   = 16 // maximum nesting of submodules
)

const noSubmodulesAdvice = "if the build needs no submodules, submit it with --no-submodules"

// buildRepository makes the repository at gitDir, with those of its submodules.
func (b *checkoutBuilder) buildRepository(ctx context.Context, r Request, gitDir string, depth int) error {
	modules, err := b.fetchAndExport(ctx, r, gitDir, false)
	if errors.Is(err, errDamaged) {
		b.metrics.rebuilt.Inc()
		if _, err := fmt.Fprintf(b.log, "The cached clone of %s was damaged: cloning it again\n", r.URL); err != nil {
			return err
		}
		if err := os.RemoveAll(gitDir); err != nil {
			return fmt.Errorf("remove incomplete checkout: %w", err)
		}
		modules, err = b.fetchAndExport(ctx, r, gitDir, true)
	}
	if err != nil {
		return err
	}
	for _, m := range modules {
		err := b.buildSubmodule(ctx, r, m, filepath.Join(gitDir, "modules"), depth+1)
		if fault, ok := errors.AsType[*jobfault.Failure](err); ok && depth == 0 {
			return newFailure("%s; %s", fault.Text, noSubmodulesAdvice)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fetchAndExport fetches what is missing, copies it to gitDir, and returns the commits' submodules.
func (b *checkoutBuilder) fetchAndExport(ctx context.Context, r Request, gitDir string, rebuild bool) ([]submodule, error) {
	c, unlock, err := b.lockClone(ctx, r, rebuild, b.log)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if c.fetched {
		b.grown = append(b.grown, c.bare)
	}
	if b.needsAll && c.lfsRefused {
		return nil, newFailure("not all Git LFS files of %s could be fetched", r.URL)
	}
	if err := c.exportTo(ctx, r, gitDir); err != nil {
		return nil, err
	}
	if r.NoSubmodules {
		return nil, nil
	}
	modules, err := c.listSubmodules(ctx, c.commits)
	if err != nil {
		return nil, err
	}
	return modules, c.addBaseLinks(ctx, modules)
}

// lockClone chooses the cached clone for a request, with or without history. It locks the clone and
// fetches whatever the request needs.
func (s *Source) lockClone(ctx context.Context, r Request, rebuild bool, log io.Writer) (c *clone, unlock func(), err error) {
	clones, err := s.chooseClones(ctx, r, log)
	if err != nil {
		return nil, nil, err
	}
	smallest := slices.Clone(clones)
	for i, full := range clones {
		if !r.needsHistory() && !full.existsOnDisk() {
			smallest[i] = full.withoutHistory()
		}
	}
	c, unlock, err = lockWithRetry(ctx, smallest, r, rebuild)
	if errors.Is(err, errNoShallowFetch) {
		c, unlock, err = lockWithRetry(ctx, clones, r, rebuild)
	}
	return c, unlock, err
}

// buildSubmodule makes a submodule's repository below dir, where git expects it.
func (b *checkoutBuilder) buildSubmodule(ctx context.Context, parent Request, m submodule, dir string, depth int) error {
	err := b.checkAndBuildSubmodule(ctx, parent, m, dir, depth)
	fault, isFault := errors.AsType[*jobfault.Failure](err)
	switch {
	case err == nil:
		return nil
	case !isFault:
		return fmt.Errorf("submodule %s: %w", m.path, err)
	case len(m.commits) > 1: // Try each commit on its own, because the merge may not need the commit that failed.
		for _, commit := range m.commits {
			m.commits = []string{commit}
			if err := b.buildSubmodule(ctx, parent, m, dir, depth); err != nil {
				return err
			}
		}
		return nil
	case b.merges && !b.needsAll:
		_, err := fmt.Fprintf(b.log, "Leaving out submodule %s, which the merge may not need: %s\n", m.path, fault.Text)
		return err
	}
	return newFailure("submodule %s: %s", m.path, fault.Text)
}

func (b *checkoutBuilder) checkAndBuildSubmodule(ctx context.Context, parent Request, m submodule, dir string, depth int) error {
	b.modules++
	if b.modules > maxModules || depth > maxDepth {
		return newFailure("at most %d submodules can be checked out, nested at most %d deep", maxModules, maxDepth)
	}
	gitDir, err := m.gitDir(dir)
	if err != nil {
		return err
	}
	url, err := m.resolveURL(parent.URL)
	if err != nil {
		return err
	}
	// A submodule that is marked shallow still needs its history if it has several commits, because
	// merging them compares their ancestry.
	bare := parent.Bare || (m.shallow && len(m.commits) == 1)
	if len(m.commits) > 1 && !b.version.isAtLeast(submoduleReplaceVersion) {
		bare = false
	}
	return b.buildRepository(ctx, Request{URL: url, Commits: m.commits, Bare: bare, Tags: parent.Tags && !parent.Bare && !m.shallow,
		LFS: parent.LFS, Client: parent.Client, login: parent.login}, gitDir, depth)
}
