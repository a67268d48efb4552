//go:build linux

package docker

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestSharedSecretsLastUntilTheScopeIsIdle(t *testing.T) {
	var all sharedSecrets
	check := func(job *overlap, want string) {
		t.Helper()
		values, _ := job.listForeign(0)
		slices.SortFunc(values, bytes.Compare)
		if got := string(bytes.Join(values, []byte(" "))); got != want {
			t.Errorf("the foreign values are %q, want %q", got, want)
		}
	}
	first := all.beginJob("s", bytes.Fields([]byte("a common")))
	second := all.beginJob("s", bytes.Fields([]byte("b common")))
	check(first, "b")
	check(all.beginJob("other", nil), "")
	first.endJob()
	check(second, "a")
	third := all.beginJob("s", nil) // may get the first job's output, which the second keeps alive
	check(third, "a b common")
	second.endJob()
	third.endJob()
	check(all.beginJob("s", nil), "")
}

func TestSharedSecretsOfABusyScopeAreBounded(t *testing.T) {
	var all sharedSecrets
	const size, jobs = maxEndedSecrets / 4, 10
	long := all.beginJob("s", nil)
	for i := range jobs {
		all.beginJob("s", [][]byte{bytes.Repeat([]byte{byte(i)}, size)}).endJob()
	}
	if values, _ := long.listForeign(0); len(values) != jobs {
		t.Errorf("a job that overlaps with %d others has %d values", jobs, len(values))
	}
	late := all.beginJob("s", nil)
	long.endJob()
	if values, _ := late.listForeign(0); len(values) != 4 || slices.MinFunc(values, bytes.Compare)[0] != jobs-4 {
		t.Errorf("a later job has %d values, want the last 4", len(values))
	}
}

// The other job begins later, and ends earlier. Its secret is masked in the output and the saved log of
// a step, but not in a step's name, and not if it is cut off.
func TestOutputParserMasksSecretsOfOverlappingJobs(t *testing.T) {
	type m = map[string]any
	kept, err := openStepLogs(t.TempDir(), 100_000)
	testenv.Must(t, err)
	var all sharedSecrets
	var out bytes.Buffer
	n := &outputParser{out: &out, stepLogs: kept, request: Request{overlap: all.beginJob("s", nil)}}
	_, err = fmt.Fprint(n, record(t, []m{vertex("a", nil)}, []m{logEntry("a", "alone\n")}))
	testenv.Must(t, err)
	all.beginJob("s", [][]byte{[]byte("hunter2")}).endJob()
	_, err = fmt.Fprint(n, record(t, nil, []m{logEntry("a", "it is hun")}),
		record(t, []m{vertex("a", m{"completed": time.Unix(2, 0)})}, []m{logEntry("a", "ter2, not hunter")}),
		record(t, []m{vertex("hunter2", nil)}, []m{logEntry("hunter2", "stopped in a line")}))
	testenv.Must(t, err)
	n.flushSteps()
	const output = "alone\nit is ***, not hunter"
	if saved, _ := kept.loadLog("a", ""); string(saved) != output || !strings.HasSuffix(out.String(), output+"\n[1/2] RUN hunter2\nstopped in a line") {
		t.Errorf("%q is saved, and the log is:\n%s", saved, &out)
	}
}
