//go:build linux

package obuilder

import (
	"errors"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/obuilder/sexp"
	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

func TestFailureOfAStepKeepsTheMarkOfAFullDisk(t *testing.T) {
	step := &diskspace.FullError{Dir: "/state", Err: &jobfault.Failure{Text: "it failed", ExitCode: 2}}
	err := withPosition(sexp.Pos{Line: 3}, nameCommand(spec.Run{Command: "make"}, step))
	if full, ok := errors.AsType[*diskspace.FullError](err); !ok || full.Dir != step.Dir {
		t.Errorf("%q does not name the full disk", err)
	}
	if f, ok := errors.AsType[*jobfault.Failure](err); !ok || f.ExitCode != 2 || !strings.HasPrefix(f.Text, "line 3") || !strings.Contains(f.Text, "make") {
		t.Errorf("the failure is %+v", f)
	}
}
