package jobdir

import (
	"context"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/weirbuild/weir/workerd/internal/phase"
	"github.com/weirbuild/weir/workerd/internal/source/git"
)

// UpdateCheckout turns a checkout of the commits base, which has no .git, into that of the job, and removes the files in
// extra. accept first gets the names of the files and links that differ between the commits, and may refuse them.
// After an error the checkout is of no use; see git.Source.PrepareChanges.
func (a *Attempt) UpdateCheckout(ctx context.Context, checkout string, base, extra []string, accept func(changed []string) error, out io.Writer) error {
	source := a.area.Source
	if source == nil {
		return errors.New("this worker cannot check out repositories")
	}
	defer phase.Begin(ctx, phase.CheckingOut)()
	staging, err := a.Scratch("changes")
	if err != nil {
		return err
	}
	changes, err := source.PrepareChanges(ctx, a.gitRequest(false), base, staging, out)
	if err == nil {
		err = accept(slices.Concat(changes.Removed, changes.Written))
	}
	if err == nil && len(changes.Written) > 0 {
		err = a.checkOutChanges(ctx, staging)
	}
	if err == nil {
		err = removeFromCheckout(checkout, slices.Concat(extra, changes.Removed))
	}
	if err != nil {
		return err
	}
	return moveEntries(staging, checkout)
}

// checkOutChanges lets git write the changed files, with the same rights and owner as in checkOutRepository.
func (a *Attempt) checkOutChanges(ctx context.Context, staging string) error {
	err := handOver(a.Dir, a.User)
	if err == nil {
		err = a.area.Source.CheckOutChanges(ctx, git.Place{Dir: staging, Home: a.Home(), Hide: a.area.Hide, Keep: a.Dir, User: a.User})
	}
	if a.User != nil {
		err = errors.Join(err, os.Lchown(a.Dir, os.Getuid(), os.Getgid()))
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(staging, ".git"))
}

// removeFromCheckout removes files and links, and as git does, the directories that this leaves empty.
func removeFromCheckout(checkout string, names []string) error {
	root, err := os.OpenRoot(checkout)
	if err != nil {
		return err
	}
	defer root.Close()
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		err := root.Remove(name)
		for dir := path.Dir(name); err == nil && dir != "."; dir = path.Dir(dir) {
			err = root.Remove(dir)
		}
		if err != nil && !errors.Is(err, syscall.ENOTEMPTY) {
			return err
		}
	}
	return nil
}

// moveEntries moves the content of one private directory into another. It merges directories, and follows no link.
func moveEntries(from, to string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		source, target := filepath.Join(from, e.Name()), filepath.Join(to, e.Name())
		old, err := os.Lstat(target)
		if err == nil && old.IsDir() && e.IsDir() {
			err = moveEntries(source, target)
		} else {
			err = os.Rename(source, target)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
