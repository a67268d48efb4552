//go:build linux

package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cgi"
	"os"
	"os/exec"
	"strings"
	"time"
)

// gitHost is the address at which serveGit listens.
const gitHost = "127.0.0.1"

// runGit runs a git command without the user's configuration.
func runGit(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(),
		"GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=safe.directory", "GIT_CONFIG_VALUE_0=*",
		"GIT_AUTHOR_NAME=weir", "GIT_AUTHOR_EMAIL=weir@localhost", "GIT_COMMITTER_NAME=weir", "GIT_COMMITTER_EMAIL=weir@localhost")
	out, err := cmd.Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			err = fmt.Errorf("%w: %s", err, strings.TrimSpace(string(exit.Stderr)))
		}
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return strings.TrimSpace(string(out)), nil
}

// exportMark is the file by which a repository allows serveGit to serve it.
const exportMark = "git-daemon-export-ok"

// serveGit serves the repositories below root that have an exportMark, with git's HTTP backend. Every local user
// can connect, and the workers' clones of private repositories are below root too.
func serveGit(ctx context.Context, root string) (url string, stop func() error, err error) {
	path, err := exec.LookPath("git")
	if err != nil {
		return "", nil, fmt.Errorf("serve git: %w; install git", err)
	}
	l, err := net.Listen("tcp", gitHost+":0")
	if err != nil {
		return "", nil, fmt.Errorf("serve git: %w", err)
	}
	server := &http.Server{
		Handler: &cgi.Handler{
			Path: path, Args: []string{"http-backend"}, Stderr: io.Discard,
			Env: []string{
				"GIT_PROJECT_ROOT=" + root, "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=" + os.DevNull,
				"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=safe.directory", "GIT_CONFIG_VALUE_0=*",
			},
		},
		ReadHeaderTimeout: 10 * time.Second,
	}
	done := make(chan error, 1)
	go func() { done <- server.Serve(l) }() // stop waits for this goroutine
	stop = func() error {
		err := server.Shutdown(context.WithoutCancel(ctx))
		if served := <-done; !errors.Is(served, http.ErrServerClosed) {
			err = errors.Join(err, served)
		}
		return err
	}
	return "http://" + l.Addr().String(), stop, nil
}
