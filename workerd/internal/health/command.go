package health

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// commandKind is the value of the label "kind" for the operator's health command in the metrics.
const commandKind = "health-command"

var errSlowCommand = errors.New("the health command takes longer than " + buildTimeout.String())

// CommandError means that the operator's health command has run and failed, which proves that the
// worker is broken. It is not used for a command that hangs or that the worker has no room to run,
// since those prove nothing about a failed build.
type CommandError struct{ Reason string }

func (e *CommandError) Error() string { return "the health command fails: " + e.Reason }

// commandRun is one run of the health command, requested by builds that have failed.
type commandRun struct {
	done chan struct{}
	err  error // set before done is closed
}

// finish passes the command's result to the builds that wait for it. r may be nil.
func (r *commandRun) finish(err error) {
	if r != nil {
		r.err = err
		close(r.done)
	}
}

// HasCommand reports whether there is a command for CheckAfterFailure to run.
func (c *Checker) HasCommand() bool { return c.cfg.Command != nil }

// CheckAfterFailure requests a run of the health command, and returns its *CommandError if it
// fails. It returns nil if the command passes, or has no result within the time limit or before ctx
// ends; the command still runs then.
//
// Callers share a run, but never one that has already begun: the worker may have broken since.
func (c *Checker) CheckAfterFailure(ctx context.Context) error {
	run := c.requestRun()
	select {
	case <-run.done:
		if failure, ok := errors.AsType[*CommandError](run.err); ok {
			return failure
		}
	case <-time.After(buildTimeout):
	case <-ctx.Done():
	}
	return nil
}

func (c *Checker) requestRun() *commandRun {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.requested == nil {
		c.requested = &commandRun{done: make(chan struct{})}
		c.wake <- struct{}{} // never blocks: takeRequest has emptied the channel
	}
	return c.requested
}

// takeRequest returns the run that is about to begin; nil if nobody has asked for it.
func (c *Checker) takeRequest() *commandRun {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.wake:
	default:
	}
	run := c.requested
	c.requested = nil
	return run
}

// checkCommand runs the operator's command, if there is one.
func (c *Checker) checkCommand(ctx context.Context) error {
	if c.cfg.Command == nil {
		return nil
	}
	logged := make(chan struct{})
	late := time.AfterFunc(buildTimeout, func() {
		// Report the timeout from a timer. A process that waits for a dead disk cannot be killed,
		// so checkKind may never return.
		defer close(logged)
		c.setReason(errSlowCommand.Error())
	})
	err := c.checkKind(ctx, Kind{Name: commandKind, Build: c.cfg.Command})
	if !late.Stop() {
		<-logged
	}
	if _, hasFailed := errors.AsType[*CommandError](err); hasFailed || err == nil {
		return err
	}
	if errors.Is(err, errSlow) {
		return errSlowCommand
	}
	return fmt.Errorf("the health command cannot run: %w", err)
}
