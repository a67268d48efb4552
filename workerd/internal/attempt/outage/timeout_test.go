package outage

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestRunWithinEndsAHangingProgram(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	err := RunWithin(t.Context(), 50*time.Millisecond, exec.Command("sleep", "1000"))
	if _, away := errors.AsType[*Error](err); !away || !strings.Contains(err.Error(), "sleep is unavailable: no answer within 50ms") {
		t.Errorf("a program that hangs: %v", err)
	}
	err = RunWithin(t.Context(), 0, exec.Command("false"))
	if _, failed := errors.AsType[*exec.ExitError](err); !failed {
		t.Errorf("a program that fails: %v", err)
	}
}
