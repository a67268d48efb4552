package failure

import (
	"io"
	"slices"
	"testing"
)

func TestExcerptLeavesOutTheListOfProcesses(t *testing.T) {
	var f Finder
	_, _ = io.WriteString(&f, `Building on w
waiting for the lock

Time limit of 1s reached: stopping the job
Processes that were still running:
      7  sh -c make || echo main.c:1:1: error: no
  12345    make  [running]
         and 3 more
cleaning up

The job's directory is kept for 1h0m0s: open it with weir shell 7
Job failed: time limit of 1s reached
`)
	if got := f.Excerpt().Texts(); !slices.Equal(got, []string{"waiting for the lock", "Time limit of 1s reached: stopping the job", "cleaning up"}) {
		t.Errorf("excerpt %q", got)
	}
}
