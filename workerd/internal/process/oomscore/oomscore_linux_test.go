package oomscore_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/process/cgrouptest"
	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
)

func TestChildDoesNotInheritTheWorkersScore(t *testing.T) {
	ordinary := cgrouptest.ProtectWorker(t)
	var output strings.Builder
	child := exec.Command("cat", "/proc/self/oom_score_adj")
	child.Stdout = &output
	testenv.Must(t, oomscore.Start(child))
	testenv.Must(t, child.Wait())
	own, err := os.ReadFile("/proc/self/oom_score_adj")
	if output.String() != fmt.Sprintln(ordinary) || string(own) != "0\n" {
		t.Errorf("the child has %q, and the worker %q: %v", &output, own, err)
	}
}

func TestJobsOfAnUnprotectedWorkerOutweighOnlyItsSize(t *testing.T) {
	text, err := os.ReadFile("/proc/self/oom_score_adj")
	testenv.Must(t, err)
	var own int
	_, err = fmt.Sscan(string(text), &own)
	testenv.Must(t, err)
	if score := oomscore.ForJob(true); score < min(own+1, 1000) || score > own+100 {
		t.Errorf("a job gets %d beside a small worker with %d", score, own)
	}
}
