package workspace

import (
	"context"
	"io/fs"
	"math"
	"os"
	"runtime"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/filetimes"
)

// AddSources adds all files to the sources of a job that has started with an empty directory, so that they
// are dated together with its caches.
func (u *Update) AddSources(sources *filetimes.Sources) {
	for i := range u.files {
		sources.Add(describeSource(&u.files[i]))
	}
}

func describeSource(f *tree.File) filetimes.Source {
	s := filetimes.Source{Name: f.Name, Mode: 0o644, Digest: f.Digest[:], Origin: filetimes.Upload, Order: f.Time}
	switch {
	case f.Type == tree.Directory:
		s.Mode, s.Digest = fs.ModeDir, nil
	case f.Type == tree.Symlink:
		s.Mode = fs.ModeSymlink
	case f.IsExecutable:
		s.Mode = 0o755
	}
	if tree.IsInGit(f.Name) {
		s.Origin = filetimes.Checkout
	}
	return s
}

// HasLostChanges reports whether the last command has changed sources here, but not in the user's tree. A stamp
// among the ignored files may then say that a generator has run, whose work is undone now.
func (u *Update) HasLostChanges() bool {
	return u.last.HasChanges && u.request.GetWrittenBack() != u.last.Command
}

// DateChanges makes the files that the user has changed newer than all that the last job has left.
func (u *Update) DateChanges(ctx context.Context, root *os.Root, clockDir string) error {
	// A file may come with an old time. Those that are newer for the user stay so: it may be made from them.
	oldest := int64(math.MaxInt64)
	isChanged := func(f *tree.File) bool { return f.Type != tree.Directory && (u.written[f.Name] || u.touched[f.Name]) }
	for i := range u.files {
		if f := &u.files[i]; isChanged(f) && !tree.IsInGit(f.Name) {
			oldest = min(oldest, f.Time+int64(time.Second)) // a checkout writes its files in no useful order
		}
	}
	var sources filetimes.Sources
	renewsAll := u.HasLostChanges()
	for i := range u.files {
		f := &u.files[i]
		isLater := renewsAll || f.Time > oldest && f.Flags&isOutput == 0
		if isChanged(f) || isLater && f.Type != tree.Directory && !tree.IsInGit(f.Name) {
			f.Stamp, u.redated = 0, append(u.redated, f)
			sources.Add(describeSource(f))
		}
	}
	sources.LeaveDirs(".")
	// Python sees only the size and the second of a source, and the make of macOS only seconds.
	outputs := filetimes.Cache{Newest: u.last.Ended, NewestOutput: min(u.overwritten, u.last.Ended)}
	if runtime.GOOS == "darwin" {
		outputs.NewestOutput = u.last.Ended
	}
	_, err := sources.Date(ctx, root, []filetimes.Cache{outputs}, filetimes.Options{ClockDir: clockDir})
	return err
}
