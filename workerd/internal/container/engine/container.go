//go:build linux

package engine

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// Container is a private copy of a base image, in which commands can run one after another. Close throws it away.
type Container struct {
	Base
	// ShowHint repeats a hint about a failure to a user who does not see the log. It may be nil.
	ShowHint func(line string)

	session *Session
	logins  *logins.Set
	draft   container.Draft
}

// Prepare creates a container with the image that its tag names now. Messages about the image go
// to out. A *jobfault.Failure is the job's fault, such as an image that does not exist.
func (e *Engine) Prepare(ctx context.Context, r ImageRequest, out io.Writer) (_ *Container, err error) {
	c := &Container{session: e.Begin(out), logins: r.Logins}
	r.isForContainer = true
	if c.Base, err = c.session.UseImage(ctx, r); err == nil {
		err = e.registerCommand()
	}
	if err != nil {
		c.session.Close()
		return nil, err
	}
	if c.draft, err = e.createDraft(ctx, Step{ID: "command-" + strings.ToLower(rand.Text()), Base: c.ID}); err != nil {
		c.session.Close()
		e.running.Done()
		return nil, err
	}
	if err := addDockerFiles(c.Root()); err != nil {
		return nil, errors.Join(fmt.Errorf("prepare /etc of the container: %w", err), c.Close())
	}
	return c, nil
}

// Root returns the container's root directory on the host.
func (c *Container) Root() string { return c.draft.Dir() }

// Environment returns a command's environment: the image's variables, overridden by own, plus those
// defaults that neither sets.
func (c *Container) Environment(own, defaults []string) []string {
	return Environment{}.With(c.Env...).With(own...).WithDefaults(defaults)
}

// FindEntry returns the image's entry point and related settings. If an earlier release stored the
// image without them, FindEntry asks the registry and stores the answer.
func (c *Container) FindEntry(ctx context.Context) (*container.Entry, error) {
	if c.Entry != nil {
		return c.Entry, nil
	}
	s := c.session
	described, err := s.fetcher.Describe(ctx, c.Name, c.logins, s.Log)
	if err != nil {
		return nil, fmt.Errorf("read the entry point of the stored image: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index.entries[c.ID].Image.Entry = described.Entry
	return described.Entry, s.index.rewriteResult(c.ID)
}

// Run runs the command. A *jobfault.Failure means that its program cannot be started.
func (c *Container) Run(ctx context.Context, command container.Command, out io.Writer) (container.Exit, error) {
	command.Platform = c.Platform
	log := NewLog(out)
	log.showHint = c.ShowHint
	command.Streams = log.watchStreams(command.Streams)
	exit, err := c.session.sandbox.Run(ctx, c.Root(), command, log)
	if _, hasEnded := errors.AsType[*container.CleanupError](err); hasEnded {
		exit.CleanupErr = err
	} else if err != nil {
		return exit, c.ExplainMismatch(err)
	}
	if log.writeErr != nil { // The failed write to the log is what killed the command.
		return exit, fmt.Errorf("write log: %w", log.writeErr)
	}
	if exit.Code != 0 {
		exit.DiskFull = diskspace.Full(c.Root())
	}
	return exit, errors.Join(log.ReportKilledProcess(exit),
		c.session.ExplainFailure(log, command, exit, "submit the job with --network private"))
}

// Close removes the container's files.
func (c *Container) Close() error {
	defer c.session.running.Done()
	defer c.session.Close()
	return c.draft.Discard()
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
		root.RemoveAll("/etc/hostname"), root.File("/etc/hostname", strings.NewReader(container.Hostname+"\n"), inroot.Attributes{Mode: 0o644}),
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
