//go:build linux

package obuilder

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/container/inroot"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// CommandRequest is one command on a base image. Its changes are not kept.
type CommandRequest struct {
	Image       string
	Logins      *logins.Set        // for the image, in addition to the machine's own
	Command     Command            // its Env is added to the image's
	Passed      []string           // variables for the command, unless the image or the command sets them
	Pull        bool               // see Request
	OnBaseImage func(image string) // see Request
	// AddBinds returns more binds, given the container's root directory on the host and its variables. It may be nil.
	AddBinds func(root string, env []string) ([]Bind, error)
	// UseEntry may change the command, given the container's root directory and what the image says. It may be nil.
	UseEntry func(root string, entry *Entry, c *Command) error
	// Output gets the command's output, which then is not in the log. It may be nil.
	Output io.Writer
}

// Run runs a command in a private copy of a base image and throws the copy away.
// The image is cached, as for a spec. The log goes to out. A *Failure is the job's fault, such
// as an image that does not exist or a program that cannot be started.
func (e *Engine) Run(ctx context.Context, r CommandRequest, out io.Writer) (exit Exit, err error) {
	b := &build{Engine: e, Request: Request{Logins: r.Logins, Passed: r.Passed, Pull: r.Pull, OnBaseImage: r.OnBaseImage}, out: &buildLog{to: out, atStart: true}}
	defer b.unpinAll()
	c := &buildState{}
	if err := b.useBaseImage(ctx, c, r.Image); err != nil {
		return Exit{}, err
	}
	for _, v := range r.Command.Env {
		c.setEnv(v)
	}
	r.Command.Env = b.withPassedEnv(c.env)
	if err := e.registerCommand(); err != nil {
		return Exit{}, err
	}
	defer e.running.Done()
	draft, err := e.store.Create("command-"+strings.ToLower(rand.Text()), c.base)
	if err != nil {
		return Exit{}, err
	}
	defer func() { err = errors.Join(err, draft.Discard()) }()
	if err := addDockerFiles(draft.Dir()); err != nil {
		return Exit{}, fmt.Errorf("prepare /etc of the container: %w", err)
	}
	if r.UseEntry != nil {
		entry, err := b.findEntry(ctx, c, r.Image)
		if err != nil {
			return Exit{}, err
		}
		if err := r.UseEntry(draft.Dir(), entry, &r.Command); err != nil {
			return Exit{}, err
		}
	}
	if r.Output != nil {
		b.out = &buildLog{to: r.Output, atStart: true}
	}
	if r.AddBinds != nil {
		binds, err := r.AddBinds(draft.Dir(), r.Command.Env)
		if err != nil {
			return Exit{}, err
		}
		r.Command.Binds = slices.Concat(r.Command.Binds, binds)
	}
	if exit, err = e.sandbox.Run(ctx, draft.Dir(), r.Command, b.out); err != nil {
		return exit, c.explainPlatformMismatch(err)
	}
	if b.out.writeErr != nil { // the command was killed because of it
		return exit, fmt.Errorf("write log: %w", b.out.writeErr)
	}
	if exit.Code != 0 {
		exit.DiskFull = diskspace.Full(draft.Dir())
	}
	return exit, errors.Join(b.out.reportKilledProcess(exit), b.out.suggestNetwork(r.Command, exit, "submit the job with --network private"))
}

// addDockerFiles adds the files that images lack because Docker adds them to each container.
func addDockerFiles(tree string) error {
	root, err := inroot.Open(tree)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.MkdirAll("/etc", inroot.Attributes{Mode: 0o755}); err != nil {
		return err
	}
	return errors.Join(
		root.RemoveAll("/etc/hostname"), root.File("/etc/hostname", strings.NewReader(Hostname+"\n"), inroot.Attributes{Mode: 0o644}),
		root.RemoveAll("/etc/mtab"), root.Symlink("/etc/mtab", "/proc/mounts", inroot.Attributes{}))
}

// registerCommand registers a command that Close waits for.
func (e *Engine) registerCommand() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return errClosed
	}
	e.running.Add(1)
	return nil
}

var errClosed = errors.New("the build engine was closed")
