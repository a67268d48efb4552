//go:build linux

// Command ci checks the CI steps in this directory. It runs the script of each step with its
// CI system's variables, against a cluster that ../with-cluster has started.
package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"go.yaml.in/yaml/v3"
)

var (
	giteaProgram  = flag.String("gitea", "", "instead, run the workflows for GitHub on this Gitea `program`")
	runnerProgram = flag.String("runner", "", "the `program` of Gitea's runner")
	onlyChecks    = flag.String("only", "", "on Gitea, run only the checks whose names have this `text`")
)

func main() {
	flag.Parse()
	dir, err := os.MkdirTemp("", "ci")
	if err == nil {
		err = errors.Join(check(dir), os.RemoveAll(dir))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "ci:", err)
		os.Exit(1)
	}
	fmt.Println("ci: the steps build, fail, retry and cancel as documented")
}

func check(dir string) error {
	env, err := prepare(dir)
	if err != nil {
		return err
	}
	if *giteaProgram != "" {
		return checkOnGitea(dir, env)
	}
	if err := errors.Join(checkMoves(dir, env), checkRefusedSteps(dir, env), checkMasks(dir, env), checkProof(dir, env)); err != nil {
		return err
	}
	repo, err := serveRepository(dir)
	if err != nil {
		return err
	}
	defer repo.server.Close()
	for _, system := range []func(step, *repository) error{github, githubFork, gitlab, buildkite, jenkins} {
		if err := system(step{dir: repo.checkout, env: env, downloads: "artifacts"}, repo); err != nil {
			return err
		}
	}
	return nil
}

// prepare packs a link to the program under test as a release, and returns the variables that name it.
func prepare(dir string) ([]string, error) {
	program, err := exec.LookPath("weir")
	if err != nil {
		return nil, err
	}
	const name = "weir_9.9_linux_amd64"
	if err := errors.Join(os.Mkdir(filepath.Join(dir, name), 0o755), os.Symlink(program, filepath.Join(dir, name, "weir"))); err != nil {
		return nil, err
	}
	if out, err := exec.Command("tar", "-czf", filepath.Join(dir, name+".tar.gz"), "-C", dir, name).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("tar: %w: %s", err, out)
	}
	packed, err := os.ReadFile(filepath.Join(dir, name+".tar.gz"))
	if err != nil {
		return nil, err
	}
	agent := "#!/bin/sh\ncase $1 in secret) cat \"$TEST_CAPABILITY\";; annotate) cat >>\"$TEST_NOTES\";; esac\n"
	if err := os.WriteFile(filepath.Join(dir, "buildkite-agent"), []byte(agent), 0o755); err != nil {
		return nil, err
	}
	return []string{
		"PATH=" + dir + ":/usr/local/bin:/usr/bin:/bin", "HOME=" + dir, "WEIR_VERSION=9.9", "WEIR_URL=file://" + dir,
		fmt.Sprintf("WEIR_SHA256=%x", sha256.Sum256(packed)), "WEIR_POOL=" + os.Getenv("WEIR_POOL"),
	}, nil
}

// read reads a YAML file.
func read(file string, v any) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := yaml.Unmarshal(text, v); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}
