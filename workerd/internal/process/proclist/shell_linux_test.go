package proclist

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestCallNumbersOfThisProgram(t *testing.T) {
	got, want := findCallNumbers(os.Getpid()), ownCallNumbers
	if got.read != want.read || !slices.Equal(got.busy[:len(want.busy)], want.busy) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// make test-386 and make test-arm run this test with a shell of another architecture than its own.
func TestShellWaitsForInputOnlyWhenIdle(t *testing.T) {
	for script, want := range map[string]bool{"read line": true, "cat; :": false, "text=$(cat)": false} {
		shell := exec.Command("sh", "-c", script)
		input, err := shell.StdinPipe()
		testenv.Must(t, err)
		testenv.Must(t, shell.Start())
		pid := shell.Process.Pid
		testenv.WaitForSuccess(t, script, func() error {
			sleeps := countSleeps(pid)
			before, _ := readStat(pid)
			got, err := waitsForInput(pid)
			after, _ := readStat(pid)
			isAsleep := before.state == "S" && after.state == "S" && countSleeps(pid) == sleeps
			if err != nil || !isAsleep || got != want {
				return fmt.Errorf("asleep: %v, waits for input: %v, error: %v", isAsleep, got, err)
			}
			return nil
		})
		testenv.Must(t, input.Close())
		_ = shell.Wait() // read fails at the end of its input
	}
}
