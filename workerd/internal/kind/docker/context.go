//go:build linux

package docker

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
)

// prepareDockerfile returns the path of the job's Dockerfile. If the job has the Dockerfile as
// text, it writes the file, and also puts a copy into the build context for steps that COPY it.
func prepareDockerfile(a *jobdir.Attempt, checkout, context string, job *pb.DockerJob) (string, error) {
	if name := job.GetPath(); name != "" {
		return filepath.Join(checkout, name), checkDockerfilePath(checkout, name)
	}
	dir, err := a.Scratch("dockerfile")
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "Dockerfile")
	for _, f := range []string{file, filepath.Join(context, "Dockerfile")} {
		if err := replaceFile(f, job.GetContents()); err != nil {
			return "", fmt.Errorf("write Dockerfile: %w", err)
		}
	}
	return file, nil
}

// replaceFile writes a file, replacing an existing file or link. It leaves a directory alone.
func replaceFile(file, text string) error {
	if info, err := os.Lstat(file); err == nil && info.IsDir() {
		return nil
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Chmod(0o644), f.Close())
}

var (
	commentLine      = lazyregexp.New(`(?m)^[ \t]*(#.*)?\r?\n`)
	lineContinuation = lazyregexp.New(`\\[ \t]*\r?\n`)
)

// maxSearchedBytes is how much of a Dockerfile the worker reads.
const maxSearchedBytes = 1 << 20

// readDockerfile returns a Dockerfile's text, or its first maxSearchedBytes.
func readDockerfile(name string) (string, error) {
	file, err := os.Open(name)
	if err != nil {
		return "", fmt.Errorf("read the Dockerfile: %w", err)
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxSearchedBytes))
	if err != nil {
		return "", fmt.Errorf("read the Dockerfile: %w", err)
	}
	return string(text), nil
}

// flattenDockerfile returns a Dockerfile without comments, and with each instruction on one line.
func flattenDockerfile(dockerfile string) string {
	return lineContinuation.ReplaceAllString(commentLine.ReplaceAllString(dockerfile, ""), "")
}

// describeSources returns a text that lists the inputs of a step that uses the build context: the
// job's source, input jobs, context directory and build arguments. It does not cover the preceding
// steps.
func describeSources(spec *pb.JobSpec) string {
	parts := []string{spec.GetGit().GetUrl()}
	parts = append(parts, spec.GetGit().GetCommits()...)
	if spec.GetGit().GetNoSubmodules() {
		parts = append(parts, "no submodules")
	}
	if upload := spec.GetUpload(); upload != "" {
		parts = append(parts, "upload "+upload+spec.GetLayers().GetTree())
	}
	for _, job := range spec.GetInputs() {
		parts = append(parts, fmt.Sprint("input ", job))
	}
	if dir := spec.GetDocker().GetDir(); dir != "" {
		parts = append(parts, dir)
	}
	for _, a := range spec.GetDocker().GetBuildArgs() {
		parts = append(parts, a.GetName()+"="+a.GetValue())
	}
	return strings.Join(parts, "\n")
}

// checkDockerfilePath checks that a path names a regular file in the checkout, without following links.
func checkDockerfilePath(checkout, path string) error {
	kind, err := statBeneath(checkout, path)
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ENAMETOOLONG):
		return jobfault.Failed("Dockerfile %s does not exist in the repository", path)
	case errors.Is(err, unix.ELOOP):
		return jobfault.Failed("Dockerfile %s is a symbolic link, or is reached through one: name the file itself", path)
	case errors.Is(err, unix.EXDEV), errors.Is(err, unix.EINVAL):
		return jobfault.Failed("Dockerfile %s is outside the repository", path)
	case err == nil && kind != unix.S_IFREG:
		return jobfault.Failed("Dockerfile %s is not a regular file", path)
	}
	return err
}

// statBeneath returns the type of the file at path, such as unix.S_IFDIR. It fails if path leads
// out of dir or through a symbolic link.
func statBeneath(dir, path string) (kind uint32, err error) {
	root, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		// Use %v, not %w, so that callers do not mistake this errno for a problem with path.
		return 0, fmt.Errorf("open checkout %s: %v", dir, err)
	}
	defer unix.Close(root)
	fd, err := inroot.Openat2(root, path, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS})
	if err != nil {
		return 0, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer unix.Close(fd)
	var s unix.Stat_t
	if err := unix.Fstat(fd, &s); err != nil {
		return 0, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	return s.Mode & unix.S_IFMT, nil
}
