package health

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// commandKind stands for the operator's command in the metrics.
const commandKind = "health-command"

var errSlowCommand = errors.New("the health command takes longer than " + buildTimeout.String())

// CommandError means that the operator's command has run and failed, which proves that the worker is broken.
// A command that hangs, or for which the worker has no room, proves nothing about a failed build.
type CommandError struct{ Reason string }

func (e *CommandError) Error() string { return "the health command fails: " + e.Reason }

// commandRun is a run of the command that failed builds have asked for.
type commandRun struct {
	done chan struct{}
	err  error // once done
}

// finish passes the result on. r may be nil.
func (r *commandRun) finish(err error) {
	if r != nil {
		r.err = err
		close(r.done)
	}
}

// HasCommand reports whether there is a command for CheckAfterFailure to run.
func (h *Checker) HasCommand() bool { return h.cfg.Command != nil }

// CheckAfterFailure has the command run, and returns its *CommandError if it fails. It returns nil if the
// command passes, or has no result within the time limit or before ctx ends; the command runs all the same.
//
// Callers share a run, but never one that has already begun: the worker may have broken since.
func (h *Checker) CheckAfterFailure(ctx context.Context) error {
	run := h.requestRun()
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

func (h *Checker) requestRun() *commandRun {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.requested == nil {
		h.requested = &commandRun{done: make(chan struct{})}
		h.wake <- struct{}{} // takeRequest has left it empty
	}
	return h.requested
}

// takeRequest returns the run that is about to begin; nil if nobody has asked for it.
func (h *Checker) takeRequest() *commandRun {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-h.wake:
	default:
	}
	run := h.requested
	h.requested = nil
	return run
}

// checkCommand runs the operator's command, if there is one.
func (h *Checker) checkCommand(ctx context.Context) error {
	if h.cfg.Command == nil {
		return nil
	}
	said := make(chan struct{})
	late := time.AfterFunc(buildTimeout, func() { // a process that waits for a dead disk cannot even be killed
		defer close(said)
		h.setReason(errSlowCommand.Error())
	})
	err := h.checkKind(ctx, Kind{Name: commandKind, Build: h.cfg.Command})
	if !late.Stop() {
		<-said
	}
	if _, hasFailed := errors.AsType[*CommandError](err); hasFailed || err == nil {
		return err
	}
	if errors.Is(err, errSlow) {
		return errSlowCommand
	}
	return fmt.Errorf("the health command cannot run: %w", err)
}
