//go:build linux

package sandbox

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
)

// maxServiceEntries limits the number of files and directories that are copied into a service.
// Symbolic links are followed, so they can multiply that number.
const maxServiceEntries = 100_000

// serviceCopier copies from the checkout into a service's container.
type serviceCopier struct {
	from    *os.Root // the checkout; os.Root follows links only within it
	to      *inroot.Root
	owner   spec.User
	entries int
}

// copyServiceFiles copies files of the checkout into the container at tree. The copies belong to
// the service's user and are readable by all users, since entry points often change to another
// user.
func copyServiceFiles(ctx context.Context, checkout, tree string, files []*pb.ServiceFile, owner spec.User) (err error) {
	c := &serviceCopier{owner: owner}
	if c.from, err = os.OpenRoot(checkout); err != nil {
		return err
	}
	defer c.from.Close()
	if c.to, err = inroot.Open(tree); err != nil {
		return err
	}
	defer c.to.Close()
	for _, f := range files {
		source := path.Clean(f.GetSource())
		target := path.Clean(f.GetTarget())
		info, err := c.from.Stat(source)
		isFile := err == nil && !info.IsDir()
		if isFile && (strings.HasSuffix(f.GetTarget(), "/") || c.to.IsDir(target)) {
			target = path.Join(target, path.Base(source))
		}
		if err := c.to.MkdirAll(path.Dir(target), inroot.Attributes{Mode: 0o755}); err != nil {
			return explainTarget(target, err)
		}
		if err := c.copyEntry(ctx, source, target); err != nil {
			return err
		}
	}
	return nil
}

func (c *serviceCopier) copyEntry(ctx context.Context, source, target string) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	c.entries++
	if c.entries > maxServiceEntries {
		return jobfault.Failed("--service-file names more than %d files: name fewer", maxServiceEntries)
	}
	info, err := c.from.Stat(source)
	if err != nil {
		return explainSource(source, err)
	}
	if !info.IsDir() && !info.Mode().IsRegular() {
		return jobfault.Failed("--service-file: %q is neither a file nor a directory", source)
	}
	file, err := c.from.OpenFile(source, os.O_RDONLY|tree.LargeFile, 0)
	if err != nil {
		return explainSource(source, err)
	}
	defer file.Close()
	attributes := inroot.Attributes{Mode: 0o755, UID: int(c.owner.UID), GID: int(c.owner.GID)}
	if !info.IsDir() {
		if info.Mode()&0o100 == 0 {
			attributes.Mode = 0o644
		}
		return explainTarget(target, c.to.File(target, file, attributes))
	}
	if err := c.to.MkdirAll(target, attributes); err != nil {
		return explainTarget(target, err)
	}
	names, err := file.Readdirnames(0)
	for _, name := range names {
		if err == nil {
			err = c.copyEntry(ctx, path.Join(source, name), path.Join(target, name))
		}
	}
	return err
}

// explainSource blames the job for a path that leads to no file of the checkout.
func explainSource(source string, err error) error {
	_, isFromKernel := errors.AsType[syscall.Errno](err)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return jobfault.Failed("--service-file: %q does not exist in the checkout", source)
	case errors.Is(err, syscall.ELOOP), errors.Is(err, syscall.ENAMETOOLONG):
		return jobfault.Failed("--service-file: %.200q is in a loop of symbolic links, or too long", source)
	case !isFromKernel: // An error without an errno comes from os.Root, which has refused the path.
		return jobfault.Failed("--service-file: %q is a link that is absolute or leads out of the checkout: put the file itself there", source)
	}
	return err
}

// explainTarget blames the job if the image has something in the way.
func explainTarget(target string, err error) error {
	for _, cause := range []error{inroot.ErrDirectory, inroot.ErrNoDirectory, syscall.ENOTDIR, syscall.ELOOP, syscall.ENAMETOOLONG} {
		if errors.Is(err, cause) {
			return jobfault.Failed("--service-file: %q cannot be made in its image: %v", target, cause)
		}
	}
	return err
}
