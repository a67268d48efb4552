//go:build linux

package supervise

import (
	"errors"
	"io"
	"syscall"
	"testing"
)

func TestShutdownIsKnownOnlyFromTheSupervisorsSignal(t *testing.T) {
	eachMode(t, func(t *testing.T, r *Runner) {
		_, err := r.Run(t.Context(), shellCommand(newMark(t), "trap 'exit 0' TERM; kill -TERM $PPID; sleep 1000"), io.Discard)
		if _, ok := errors.AsType[*ShutdownError](err); !ok {
			t.Errorf("after SIGTERM for the supervisor: %v", err)
		}
		exit, err := r.Run(t.Context(), shellCommand(newMark(t), "kill -TERM $$"), io.Discard)
		if err != nil || exit != (Exit{Code: -1, Signal: syscall.SIGTERM}) {
			t.Errorf("after SIGTERM for the command alone: %v, %v", exit, err)
		}
	})
}
