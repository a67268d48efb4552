//go:build linux

// Command release makes all files of a weir release:
//
//	go run ./cli/release -version 1.2.0 -out bin/release
//
// It needs a clean checkout, and a heading for the version in CHANGELOG.md. With the same version
// of Go, the same commit always gives the same bytes.
//
// With -trial, it accepts uncommitted changes and any version. -only linux/amd64 builds for one
// system, which is faster.
//
// With -tag, it commits and tags the version instead.
//
// To add an artifact, write a function in its own file that takes a *release, and add it to the list
// artifacts. The function reads programs from r.programPath(OS, architecture), writes files to r.out and
// gives them the time r.date. Checksums are added at the end.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/owndir"
)

// release describes the release that is being built.
type release struct {
	version   string    // as in 1.2.0
	commit    string    // the commit's full hash
	date      time.Time // the commit's date in UTC, used as the source date epoch
	source    string    // the root of the checkout
	documents []string  // paths in the checkout of the pages and examples to pack
	out       string    // where the artifacts go
	bin       string    // temporary directory for the built programs; see programPath
	targets   []target  // the systems to build for
	trial     bool      // a trial build, not to be published
	push      string    // registry reference to push the container image to; empty: do not push
}

// artifacts are made in this order, after the programs and before the checksums.
var artifacts = []func(context.Context, *release) error{
	writeArchives,
	buildContainerImage,
	linuxPackages,
	billOfMaterials,
}

func main() {
	r := &release{targets: targets}
	flag.StringVar(&r.version, "version", "", "the release's `version`, e.g. 1.2.0 (required)")
	flag.StringVar(&r.out, "out", "bin/release", "write the artifacts to this `directory`, replacing an earlier release in it")
	flag.BoolVar(&r.trial, "trial", false, "allow uncommitted changes, and a version that is not in CHANGELOG.md")
	flag.StringVar(&r.push, "push", "",
		"also push the container image to this `reference`, e.g. ghcr.io/example/weir:1.2.0, with the credentials from docker login")
	tag := flag.Bool("tag", false, "commit and tag the version, so that a program made by go install knows its commit")
	flag.Func("only", "build only for this `system`, e.g. linux/amd64", r.selectTarget)
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	do := r.makeArtifacts
	if *tag {
		do = r.commitAndTag
	}
	if err := do(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "release: %v\n", err)
		os.Exit(1)
	}
}

// makeArtifacts builds the artifacts in a new directory, which replaces the output directory once
// they are all complete.
func (r *release) makeArtifacts(ctx context.Context) (err error) {
	if err := r.checkReproducible(ctx); err != nil {
		return err
	}
	if err := r.readTag(ctx); err != nil {
		return err
	}
	final, err := filepath.Abs(r.out)
	if err != nil {
		return err
	}
	if err := checkReplaceable(final); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(final), 0o755); err != nil {
		return err
	}
	stage, err := os.MkdirTemp(filepath.Dir(final), filepath.Base(final)+".new-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(stage)) }()
	r.out = filepath.Join(stage, "out")
	r.bin = filepath.Join(stage, "bin")
	if err := errors.Join(os.Mkdir(r.out, 0o755), os.Mkdir(r.bin, 0o700)); err != nil {
		return err
	}
	for _, step := range append(append([]func(context.Context, *release) error{buildPrograms}, artifacts...), writeChecksums) {
		if err := step(ctx, r); err != nil {
			return err
		}
	}
	if err := checkReplaceable(final); err != nil { // check again, since the steps take minutes
		return err
	}
	if err := errors.Join(owndir.RemoveAll(final), os.Rename(r.out, final)); err != nil {
		return err
	}
	fmt.Printf("wrote weir %s (commit %.12s) to %s\n", r.version, r.commit, final)
	return nil
}

// checkReplaceable returns an error unless dir is missing, is empty, or holds only an earlier
// release: SHA256SUMS and the files that it lists.
func checkReplaceable(dir string) error {
	sums, _ := os.ReadFile(filepath.Join(dir, sumsFile)) // without this file, no file counts as part of a release
	isRelease := strings.Contains(string(sums), "  weir")
	foreign, err := owndir.Layout{Holds: func(path string) bool {
		name := filepath.Base(path)
		return isRelease && (name == sumsFile || strings.Contains(string(sums), "  "+name+"\n"))
	}}.Foreign(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case len(foreign) > 0:
		return fmt.Errorf("%s contains files that are not a release (%s): choose another -out", dir, owndir.List(foreign))
	}
	return err
}
