//go:build linux

package docker

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/artifacts"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// A Dockerfile job takes its artifacts from the built stage: the files of the image that the build has made.
// The engine exports the stage to a tar file, Request.StageFile. collectArtifacts then extracts the names that
// the job's patterns may match. This file has the export for Docker; the engine BuildKit exports during its build.

// containerLabel marks the containers through which a worker reads images. They never run.
const containerLabel = "build.weir.export"

// containerExtras are what Docker puts into every container, over any files of the image.
var containerExtras = []string{
	".dockerenv", "dev/console", "dev/pts", "dev/shm", "dev", "etc/hostname", "etc/hosts", "etc/mtab", "etc/resolv.conf", "etc", "proc", "sys",
}

// exportStage writes the files of the built image to r.StageFile. It usually exports a container of the image.
// But in a container, Docker has replaced the containerExtras, so the image's own versions are lost. If the job
// may want one of those, exportStage tries to export the image with BuildKit first.
func (p *Program) exportStage(ctx context.Context, r Request, out io.Writer) error {
	if slices.ContainsFunc(containerExtras, artifacts.MayMatch(r.Artifacts)) {
		reason := p.exportWithBuildKit(ctx, r)
		if reason == nil || ctx.Err() != nil {
			return reason
		}
		const warning = "Warning: the artifacts lack what Docker replaces in a container, such as /etc/hosts and an empty /proc, " +
			"because BuildKit cannot export the image: %v\n"
		if _, err := fmt.Fprintf(out, warning, reason); err != nil {
			return err
		}
	}
	if err := p.exportContainer(ctx, r); err != nil {
		return err
	}
	if r.OnStageExtras != nil {
		// The caller passes these names on to collectArtifacts, which leaves them out.
		r.OnStageExtras(containerExtras)
	}
	return nil
}

// exportWithBuildKit writes the built image to r.StageFile, as the output of a build without steps.
func (p *Program) exportWithBuildKit(ctx context.Context, r Request) error {
	if !p.buildkit {
		return errors.New("this worker has only Docker's classic builder")
	}
	const format = "{{.Os}}/{{.Architecture}} {{json .Config.OnBuild}}"
	answer, err := p.runShortOrFail(ctx, r, io.Discard, "image", "inspect", "--format", format, p.imageName(r))
	if err != nil {
		return err
	}
	platform, triggers, _ := strings.Cut(answer.LastLine(), " ")
	if triggers != "null" && triggers != "[]" {
		return errors.New("it would run the image's ONBUILD instructions")
	}
	dir, err := os.MkdirTemp(r.Scratch, "export")
	if err != nil {
		return err
	}
	dockerfile := fmt.Sprintf("FROM --platform=%s %s\n", platform, p.imageName(r))
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(dockerfile), 0o600); err != nil {
		return err
	}
	// Commas separate the fields of --output, and the path of r.Scratch may have one. docker runs in that
	// directory, so the file's name is enough.
	output := "type=tar,dest=" + filepath.Base(r.StageFile)
	_, err = p.runOrFail(ctx, r, true, io.Discard, "build", "--progress", "plain", "--output", output, dir) // true: with BuildKit
	return err
}

// exportContainer writes the files of a container of the built image to r.StageFile.
func (p *Program) exportContainer(ctx context.Context, r Request) error {
	name := "weir-export-" + digestOf(r.Scratch)[:16]
	args := []string{"create", "--name", name, "--label", containerLabel + "=" + p.mark, "--network", "none", "--entrypoint", "/never-run"}
	if platform := r.Job.GetPlatform(); platform != "" && majorVersion(p.server) >= 20 {
		args = append(args, "--platform", platform)
	}
	_, err := p.runOrFail(ctx, r, false, io.Discard, append(args, p.imageName(r))...) // false: without BuildKit
	if err == nil {
		_, err = p.runOrFail(ctx, r, false, io.Discard, "export", "--output", r.StageFile, name)
	}
	// Remove the container in any case. left is the error of that removal.
	_, removeErr := p.runShortOrFail(context.WithoutCancel(ctx), r, io.Discard, "rm", "--force", "--volumes", name)
	if err = cmp.Or(err, removeErr); err != nil {
		return fmt.Errorf("read the built image for its artifacts: %v", err) // not %w: it is not the build's failure
	}
	return nil
}

// checkExportable refuses artifacts from an image of which Docker can export only a part.
func checkExportable(r Request) error {
	if r.StageFile != "" && len(jobkind.Platforms(r.Job)) > 1 {
		return jobfault.Failed(
			"this worker's engine is Docker, which cannot take artifacts from an image for several platforms: " +
				"use a worker with --docker=buildkit")
	}
	return nil
}

// collectArtifacts takes the job's artifacts from the exported stage.
func collectArtifacts(a *jobdir.Attempt, t executor.Task, stageFile string, extras []string) error {
	dir, err := a.Scratch("stage")
	if err != nil {
		return err
	}
	if err := extractStage(stageFile, dir, artifacts.MayMatch(t.Spec.GetArtifacts()), extras); syserr.IsDiskFull(err) {
		return jobfiles.NoRoomForArtifacts(err)
	} else if err != nil {
		return fmt.Errorf("read the built stage for its artifacts: %w", err)
	}
	t.CollectArtifacts(jobtree.Tree{Root: dir})
	return nil
}

// extractStage extracts the wanted names of a tar file, without owners and set-id bits. A device becomes
// a named pipe, so that it is reported as skipped. The extras are left out, except as the directories of other names.
func extractStage(file, dir string, isWanted func(name string) bool, extras []string) error {
	// First find the targets of wanted hard links. A target comes before its link in the archive, and must be
	// extracted even if it is not wanted itself.
	linked := map[string]bool{}
	err := readArchive(file, func(h *tar.Header, _ io.Reader) error {
		if h.Typeflag == tar.TypeLink && isWanted(h.Name) {
			linked[cleanName(h.Linkname)] = true
		}
		return nil
	})
	if err != nil {
		return err
	}

	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	var dirs []*tar.Header
	err = readArchive(file, func(h *tar.Header, content io.Reader) error {
		if h.Name == "" || (!isWanted(h.Name) && !linked[h.Name]) {
			return nil
		}
		if h.Typeflag == tar.TypeDir {
			dirs = append(dirs, h)
		}
		switch {
		case slices.Contains(extras, h.Name):
			return nil
		case h.Typeflag == tar.TypeDir:
			return root.MkdirAll(h.Name, 0o700)
		}
		if err := root.MkdirAll(path.Dir(h.Name), 0o755); err != nil {
			return err
		}
		return extractEntry(root, h, content)
	})

	// Directories get their attributes last, since new entries change a directory's time. Children come first,
	// since a parent's mode may forbid access to them.
	for _, h := range slices.Backward(dirs) {
		if failure := setAttributes(root, h); !errors.Is(failure, fs.ErrNotExist) { // an extra may be missing
			err = cmp.Or(err, failure)
		}
	}
	return err
}

func extractEntry(root *os.Root, h *tar.Header, content io.Reader) error {
	switch h.Typeflag {
	case tar.TypeSymlink:
		return root.Symlink(h.Linkname, h.Name)
	case tar.TypeLink:
		return root.Link(cleanName(h.Linkname), h.Name)
	case tar.TypeChar, tar.TypeBlock, tar.TypeFifo:
		parent, err := root.Open(path.Dir(h.Name))
		if err != nil {
			return err
		}
		return errors.Join(unix.Mkfifoat(int(parent.Fd()), path.Base(h.Name), 0o600), parent.Close())
	}
	f, err := root.OpenFile(h.Name, os.O_WRONLY|os.O_CREATE|os.O_EXCL|tree.LargeFile, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close(), setAttributes(root, h))
}

func setAttributes(root *os.Root, h *tar.Header) error {
	return errors.Join(root.Chtimes(h.Name, h.ModTime, h.ModTime), root.Chmod(h.Name, h.FileInfo().Mode()&(fs.ModePerm|fs.ModeSticky)))
}

func cleanName(name string) string { return strings.TrimPrefix(path.Clean("/"+name), "/") }

// readArchive calls visit for each entry of a tar file, with a clean and relative name.
func readArchive(file string, visit func(*tar.Header, io.Reader) error) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	for archive := tar.NewReader(f); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		h.Name = cleanName(h.Name)
		if err := visit(h, archive); err != nil {
			return err
		}
	}
}
