//go:build linux

package bench

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// repositorySize is the size of a generated repository.
type repositorySize struct{ files, commits int }

// largeRepository returns a size close to that of ocaml/opam-repository.
func (b *bench) largeRepository() repositorySize {
	return repositorySize{files: b.fullOrQuick(19_000, 200), commits: b.fullOrQuick(70_000, 700)}
}

// repository is a generated repository on a gitServer.
type repository struct {
	dir   string // the bare repository
	url   string
	main  string // the last commit of the default branch
	topic string // a commit on a side branch, which can be merged into main
}

// generateRepository creates a repository of the given size. more lists extra files for the first
// commit, as pairs of name and content.
func (s *gitServer) generateRepository(ctx context.Context, name string, size repositorySize, more ...string) (*repository, error) {
	r := &repository{dir: filepath.Join(s.dir, name+".git"), url: "git://" + s.listener.Addr().String() + "/" + name + ".git"}
	if _, err := runGit(ctx, s.dir, "init", "--quiet", "--bare", "--initial-branch=main", r.dir); err != nil {
		return nil, err
	}
	var stderr bytes.Buffer
	cmd := gitCommand(ctx, r.dir, "fast-import", "--quiet")
	cmd.Stderr = &stderr
	// Without this setting, glibc returns memory to the kernel after each object, which takes most
	// of the import's time.
	cmd.Env = append(cmd.Env, "MALLOC_TRIM_THRESHOLD_=1000000000")
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		err = errors.Join(writeHistory(in, size, more), in.Close(), cmd.Wait())
	}
	if err != nil {
		return nil, fmt.Errorf("generate repository %s: %w: %s", name, err, &stderr)
	}
	tips, err := runGit(ctx, r.dir, "rev-parse", "main", "topic")
	r.main, r.topic, _ = strings.Cut(tips, "\n")
	return r, err
}

// writeHistory writes the input of git fast-import. The first commit adds all files, and each later
// commit changes one file.
func writeHistory(to io.Writer, size repositorySize, more []string) error {
	w := bufio.NewWriter(to) // Flush returns the first error
	random := rand.NewChaCha8([32]byte{})
	writeFile := func(name, content string) {
		fmt.Fprintf(w, "M 100644 inline %s\ndata %d\n%s\n", name, len(content), content)
	}
	changeFile := func(n int) {
		var content [500]byte
		_, _ = random.Read(content[:]) // never fails
		writeFile(fmt.Sprintf("packages/%d/%d/%d.txt", n/400, n/4%100, n), fmt.Sprintf("%x\n", content))
	}
	beginCommit := func(branch string, n int) {
		fmt.Fprintf(w, "commit refs/heads/%s\ncommitter Bench <bench@localhost> %d +0000\ndata 7\nChange\n", branch, 1_500_000_000+60*n)
	}
	beginCommit("main", 0)
	for n := range size.files {
		changeFile(n)
	}
	for i := 0; i < len(more); i += 2 {
		writeFile(more[i], more[i+1])
	}
	for n := 1; n < size.commits; n++ {
		if n == max(1, size.commits-20) {
			beginCommit("topic", n)
			fmt.Fprintln(w, "from refs/heads/main")
			writeFile("topic.txt", "a proposed change\n")
		}
		beginCommit("main", n)
		changeFile(int(random.Uint64() % uint64(size.files)))
	}
	return w.Flush()
}

// gitCommand returns a git command that ignores the system's and the user's git configuration.
func gitCommand(ctx context.Context, dir string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null"}
	return cmd
}

// runGit runs git in a directory and returns its output.
func runGit(ctx context.Context, dir string, args ...string) (string, error) {
	out, err := gitCommand(ctx, dir, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(out))
	}
	return string(bytes.TrimSpace(out)), nil
}
