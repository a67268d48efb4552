//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/jobfault"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/outage"
)

// prepareCheckout gives the attempt the kept checkout if that can be brought up to date, and otherwise a new one.
func (k *keptContext) prepareCheckout(ctx context.Context, c jobdir.Contents, out io.Writer) error {
	a := k.attempt
	if k.recipe == "" || k.record.Recipe != k.recipe || k.record.Key == "" {
		return k.makeCheckout(ctx, c, out)
	}
	changed, err := k.updateCheckout(ctx, c, out)
	if err == nil {
		err = k.stored.MoveCheckout(a.Checkout())
	}
	_, hasFailed := errors.AsType[*jobfault.Failure](err)
	_, hasWaited := errors.AsType[*outage.Error](err)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case hasFailed, hasWaited, errors.Is(err, jobfiles.ErrFilesAway): // a new checkout would fare no better
		return err
	case err != nil:
		_, _ = fmt.Fprintf(out, "Making a new checkout in place of the kept one: %s\n", err) // the last line reports a broken log
		return k.makeCheckout(ctx, c, out)
	case k.record.Source == k.source:
		_, err = fmt.Fprintln(out, "Reusing the checkout of an earlier build with the same source")
	default:
		_, err = fmt.Fprintf(out, "Updated the checkout of an earlier build; paths changed: %d\n", len(changed))
	}
	k.isReused = true
	return errors.Join(err, a.AdoptCheckout(c))
}

// makeCheckout makes a new checkout, and lists its files.
func (k *keptContext) makeCheckout(ctx context.Context, c jobdir.Contents, out io.Writer) error {
	if err := k.attempt.Prepare(ctx, c, out); err != nil || k.stored == nil {
		return err
	}
	root, err := os.OpenRoot(k.attempt.Checkout())
	if err != nil {
		return err
	}
	defer root.Close()
	k.files, err = listFiles(root)
	if k.recipe != "" { // so no input has replaced a file
		k.stored.AddUploadDigests(k.files)
	}
	return err
}

// updateCheckout brings the kept checkout up to date where it is, and lists its files. After an error it is of no use.
func (k *keptContext) updateCheckout(ctx context.Context, c jobdir.Contents, out io.Writer) (changed []string, _ error) {
	checkout := k.stored.CheckoutDir()
	root, err := os.OpenRoot(checkout)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	k.files = slices.Clone(k.last)
	if err := checkUnaltered(root, k.files); err != nil {
		return nil, err
	}
	isSame := k.record.Source == k.source
	var inline []string // see prepareDockerfile
	if f := tree.Find(k.files, k.nameInlineDockerfile(k.record.Dir)); f != nil && f.Type == tree.Regular && !isSame {
		inline = append(inline, f.Name)
	}
	accept := func(names []string) error {
		changed = names
		return k.checkSameRules(names)
	}
	switch {
	case k.attempt.Task.Spec.GetGit() != nil: // also for the same commits, since it checks the job's rights
		err = k.attempt.UpdateCheckout(ctx, checkout, k.record.Commits, inline, accept, out)
	case !isSame:
		err = k.stored.UpdateUpload(ctx, k.files, k.record.Layers, accept, out)
	}
	if err != nil || isSame {
		return nil, err
	}
	if where, err := jobfiles.CheckoutTree(checkout, c.Dir); err != nil || where.WorkingDir() != k.record.Dir {
		return nil, errors.New("the build context has moved")
	}
	k.files, err = relistFiles(root, k.files, slices.Concat(changed, inline))
	if err != nil {
		return nil, err
	}
	k.stored.AddUploadDigests(k.files)
	return changed, k.stored.PlanUploadTimes(ctx, k.files)
}

// checkSameRules refuses changes after which the build may need new times for everything, directories and links too.
func (k *keptContext) checkSameRules(changed []string) error {
	dockerfile := path.Clean(k.job.GetPath())
	for _, name := range changed {
		isDockerfile := name == dockerfile || name == dockerfile+".dockerignore"
		isNewTool := isToolFile(path.Base(name)) && tree.Find(k.last, name) == nil
		if isDockerfile || isNewTool {
			return fmt.Errorf("%q has changed", name)
		}
	}
	return nil
}

// nameInlineDockerfile returns the name that a Dockerfile which the job brings along has in the checkout, or "".
func (k *keptContext) nameInlineDockerfile(contextDir string) string {
	if k.job.GetPath() != "" {
		return ""
	}
	return path.Join(contextDir, "Dockerfile")
}

// listFiles lists all below root, without reading any file.
func listFiles(root *os.Root) (files []tree.File, err error) {
	err = tree.Walk(root, func(_ tree.Dir, name string, stat tree.Stat) error {
		if name != "." {
			files = append(files, describeStat(name, stat))
		}
		return nil
	})
	return files, err
}

// relistFiles updates a list for some names, which may be gone, and for the directories above them.
func relistFiles(root *os.Root, files []tree.File, names []string) ([]tree.File, error) {
	disk := tree.NewCursor(root)
	defer disk.Close()
	var changes []tree.File
	isListed := map[string]bool{".": true}
	for _, name := range names {
		for ; !isListed[name]; name = path.Dir(name) {
			isListed[name] = true
			switch stat, err := disk.Stat(name); {
			case tree.IsGone(err):
				changes = append(changes, tree.File{Name: name})
			case err != nil:
				return nil, err
			default:
				changes = append(changes, describeStat(name, stat))
			}
		}
	}
	return tree.Patch(files, changes), nil
}

// noLayer is the layer of a file that is not known to come from an upload.
const noLayer = 0xff

func describeStat(name string, stat tree.Stat) tree.File {
	f := tree.File{Name: name, Type: tree.TypeOf(stat.Mode), Layer: noLayer, Time: stat.Modified, Stamp: stat.Stamp(), OnDisk: stat.Attributes()}
	if f.Type == tree.Regular {
		f.Size, f.IsExecutable = stat.Size, stat.Mode&0o100 != 0
		if stat.Links > 1 {
			f.Flags = hasOtherNames
		}
	}
	return f
}

var errAltered = errors.New("something has altered it")

// checkUnaltered fails if anything has touched the files of a stored list, as a cleaner of old files might. A new name
// shows in the stamp of its directory, except at the top. It adds the files' attributes to the list.
func checkUnaltered(root *os.Root, files []tree.File) error {
	top, err := tree.OpenDir(root, ".")
	if err != nil {
		return err
	}
	defer top.Close()
	names, err := top.ListNames()
	if err != nil {
		return err
	}
	if slices.ContainsFunc(names, func(name string) bool { return tree.Find(files, name) == nil }) {
		return errAltered
	}
	return forEachFile(root, files, func(_ *tree.Cursor, f *tree.File) error {
		stat, err := top.Stat(f.Name) // opening each directory would take longer; a link in its place has another stamp
		if tree.IsGone(err) || (err == nil && stat.Stamp() != f.Stamp) {
			return errAltered
		}
		f.OnDisk = stat.Attributes()
		return err
	})
}
