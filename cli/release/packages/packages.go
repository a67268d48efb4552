// Package packages makes the .deb and .rpm packages of a release, with man pages and
// completions generated from the commands. The same program, version and date give the same
// bytes. Installing a package starts nothing; upgrading it interrupts no build and no node. It
// must run on Linux, because the man pages describe the commands of the system it runs on.
package packages

import (
	"bytes"
	"compress/gzip"
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli"
)

// files are the packages' description and scripts.
//
//go:embed files
var files embed.FS

// Release is the common part of a release's packages.
type Release struct {
	Checkout string // this repository's checkout, with the units, configurations and nfpm's version
	Version  string // such as 1.2.3
	Date     time.Time
}

// Make writes the .deb and .rpm packages of a program into dir. arch is the program's GOARCH, such
// as arm64.
func (r Release) Make(ctx context.Context, program, arch, dir string) error {
	return r.buildPackages(ctx, program, arch, dir, "deb", "rpm")
}

func (r Release) buildPackages(ctx context.Context, program, arch, dir string, packagers ...string) (err error) {
	stage, err := os.MkdirTemp("", "weir-packages-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(stage)) }()
	if err := errors.Join(r.stageFiles(stage, program), r.copyDocuments(ctx, filepath.Join(stage, "doc")), r.normalizeTimesAndModes(stage)); err != nil {
		return fmt.Errorf("collect the packages' files: %w", err)
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	nfpm, err := r.buildNfpm(ctx)
	if err != nil {
		return err
	}
	if arch == "arm" {
		arch = "arm7" // nfpm turns this into armhf and armv7hl
	}
	for _, packager := range packagers {
		c := exec.CommandContext(ctx, nfpm, "package", "--packager", packager, "--target", dir+"/")
		c.Dir = stage
		c.Env = append(os.Environ(), "WEIR_VERSION="+r.Version, "WEIR_ARCH="+arch, fmt.Sprintf("SOURCE_DATE_EPOCH=%d", r.Date.Unix()))
		if out, err := c.CombinedOutput(); err != nil {
			return fmt.Errorf("make the %s for %s: %w: %s", packager, arch, err, bytes.TrimSpace(out))
		}
	}
	return nil
}

// buildNfpm builds the nfpm version that the repository names and returns its path.
func (r Release) buildNfpm(ctx context.Context) (string, error) {
	c := exec.CommandContext(ctx, "go", "tool", "-modfile=.ci/tools/go.mod", "-n", "nfpm")
	c.Dir = r.Checkout
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("build nfpm: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// stageFiles writes the files that nfpm.yaml names to a directory.
func (r Release) stageFiles(stage, program string) error {
	var errs []error
	write := func(name string, data []byte, err error) {
		if err == nil {
			err = os.WriteFile(filepath.Join(stage, name), data, 0o644)
		}
		errs = append(errs, err)
	}
	own, err := fs.ReadDir(files, "files")
	errs = append(errs, err)
	for _, f := range own {
		data, err := files.ReadFile("files/" + f.Name())
		data = bytes.Replace(data, []byte("\nset -eu\n"), []byte("\nset -eu\nVERSION='"+r.Version+"'\n"), 1)
		write(f.Name(), data, err)
	}
	for _, name := range []string{
		"cluster3/node.yaml", "cluster3/worker.yaml", "systemd/web.yaml",
		"systemd/weir-server.service", "systemd/weir-worker.service", "systemd/weir-web.service",
	} {
		data, err := os.ReadFile(filepath.Join(r.Checkout, "examples", name))
		write(filepath.Base(name), bytes.ReplaceAll(data, []byte("/usr/local/bin/"), []byte("/usr/bin/")), err)
	}
	data, err := os.ReadFile(program)
	write("weir", data, err)

	root := cli.Commands()
	errs = append(errs, os.Mkdir(filepath.Join(stage, "man"), 0o755))
	for name, page := range ManPages(root, r.Version, r.Date) {
		write("man/"+name+".gz", gzipBytes(page), nil)
	}
	var bash, zsh, fish bytes.Buffer
	err = root.GenBashCompletionV2(&bash, true)
	write("weir.bash", bash.Bytes(), err)
	err = root.GenZshCompletion(&zsh)
	write("weir.zsh", zsh.Bytes(), err)
	err = root.GenFishCompletion(&fish, true)
	write("weir.fish", fish.Bytes(), err)
	return errors.Join(errs...)
}

func gzipBytes(data []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // the level is valid
	_, _ = w.Write(data)                                  // a bytes.Buffer cannot fail
	_ = w.Close()
	return b.Bytes()
}
