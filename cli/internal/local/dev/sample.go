//go:build linux

package dev

import (
	"context"
	"embed"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// sampleFiles are a small C program, whose tests run for four seconds.
//
//go:embed all:sample
var sampleFiles embed.FS

// recipeFiles build the sample in a container.
//
//go:embed recipes
var recipeFiles embed.FS

// sampleTree is the name of the sample's working tree in the demo's directory.
const sampleTree = "sample"

// sampleRepository is the name of the bare repository in the demo's directory.
const sampleRepository = "sample.git"

// makeSampleRepository commits the sample to a new repository in dir, and returns the commit.
func makeSampleRepository(ctx context.Context, dir string, withRecipes bool) (commit string, err error) {
	source := filepath.Join(dir, sampleTree)
	err = copyEmbedded(source, sampleFiles, "sample")
	if err == nil && withRecipes {
		err = copyEmbedded(source, recipeFiles, "recipes")
	}
	if err != nil {
		return "", fmt.Errorf("make the sample repository: %w", err)
	}
	for _, args := range [][]string{
		{"init", "--quiet"},
		{"add", "."},
		{"commit", "--quiet", "-m", "Add a calculator"},
		{"clone", "--quiet", "--bare", "--no-hardlinks", ".", filepath.Join("..", sampleRepository)},
	} {
		if _, err := runGit(ctx, source, args...); err != nil {
			return "", err
		}
	}
	if err := os.WriteFile(filepath.Join(dir, sampleRepository, exportMark), nil, 0o644); err != nil {
		return "", fmt.Errorf("make the sample repository: %w", err)
	}
	return runGit(ctx, source, "rev-parse", "HEAD")
}

func copyEmbedded(to string, from embed.FS, dir string) error {
	files, err := fs.Sub(from, dir)
	if err != nil {
		return err
	}
	return os.CopyFS(to, files)
}

// sampleBuild is a way to build the sample.
type sampleBuild struct {
	title   string
	script  string
	halfway string // the leader is killed when the build has printed this
}

// chooseSampleBuild returns the best build that this machine has the tools for.
func chooseSampleBuild(ctx context.Context) sampleBuild {
	if canCompileC(ctx) {
		return sampleBuild{title: "make test, for a small calculator", script: "make test", halfway: "ok  division\n"}
	}
	return sampleBuild{
		title:   "checksums (install make and cc for a real build)",
		script:  `for file in *; do sha256sum "$file" || exit; sleep 1; done`,
		halfway: "  calc.h\n",
	}
}

// canCompileC reports whether this machine has make, a C compiler and the C library's headers.
func canCompileC(ctx context.Context) bool {
	if _, err := exec.LookPath("make"); err != nil {
		return false
	}
	preprocess := exec.CommandContext(ctx, "cc", "-E", "-")
	preprocess.Stdin = strings.NewReader("#include <stdio.h>\n")
	return preprocess.Run() == nil
}
