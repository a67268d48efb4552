package command

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/workerd/internal/health"
)

func TestHealthCommandThatIsKilledProvesNothing(t *testing.T) {
	e := newSubreaperExecutor(t)
	for text, isProof := range map[string]bool{
		"exit 1": true, "no-such-compiler": true, "kill -KILL $$": false, "sh -c 'kill -KILL $$'; exit": false,
	} {
		program := filepath.Join(t.TempDir(), "check")
		if err := os.WriteFile(program, []byte("#!/bin/sh\n"+text+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		err := e.RunHealthCommand(t.Context(), program, "p")
		if _, hasFailed := errors.AsType[*health.CommandError](err); err == nil || hasFailed != isProof {
			t.Errorf("%s: %T %v", text, err, err)
		}
	}
}

func TestHealthCommandThatCannotStartProvesNothing(t *testing.T) {
	err := newSubreaperExecutor(t).RunHealthCommand(t.Context(), "/no/such/check", "p")
	if _, hasFailed := errors.AsType[*health.CommandError](err); err == nil || hasFailed {
		t.Errorf("%T %v", err, err)
	}
}
