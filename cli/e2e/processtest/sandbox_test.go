//go:build linux

package processtest

import (
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// A command runs in a container, in the checkout, on a worker that accepts such jobs. Its limits and its
// outcome are reported to the submitter.
func TestSandboxJobs(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	w := start(t, local.Config{Nodes: 1})
	workerCap, ci := w.createPool("images", nil), w.createClient("ci")
	w.worker("images", "plain", workerCap, 4)
	w.worker("images", "boxes", workerCap, 4, "--allow-sandbox", "--registry-mirror", "docker.io=http://"+enginetest.ServeBusybox(t))
	const memoryHog = "x=xxxxxxxxxxxxxxxx; while :; do x=$x$x; done"
	run := func(script string, more ...string) *command {
		argv := append([]string{"submit", "--pool", "images", "--image", "busybox"}, more...)
		return w.startWeir(ci, append(argv, "--", "sh", "-c", script)...)
	}

	r := newRepository(w)
	defer r.serve()()
	next := r.nextCommit()
	w.checkOutputHas(run("cat README .git/shallow", "--repo", r.url(), "--commit", next, "--no-history").wait(), "hello again\n"+next+"\nJob succeeded\n")
	a := run(`cat README; cat .git/HEAD; pwd; stat -c %u README; echo "$A"; ls /sys/class/net`, "--repo", r.url(), "--commit", r.commit, "--env", "A=b").wait()
	w.checkOutputHas(a, "hello from git\n"+r.commit+"\n/workspace\n0\nb\nlo\nJob succeeded\n")
	a = run("df -k /dev/shm; kill -TERM $$", "--shm-size", "256MiB", "--pull").wait()
	w.checkRefused(a, 1, "failed (exit code 143)")
	w.checkOutputHas(a, " (resolved just now)\n---> using")
	w.checkOutputHas(a, " 262144 ")
	w.checkRefused(run("exit 9").wait(), 1, "failed (exit code 9)")
	w.checkRefused(run(memoryHog, "--memory", "32MiB", "--cpu", "0.5").wait(), 1, "exceeded its memory limit")
	onHost := w.startWeir(ci, "submit", "--pool", "images", "--memory", "32MiB", "--", "sh", "-c", memoryHog)
	w.checkRefused(onHost.wait(), 1, "exceeded its memory limit")
	w.checkRefused(run("true", "--memory", "1KiB").wait(), 4, "is 1KiB of memory")
	w.checkRefused(run("true", "--network", "bridge").wait(), 4, "use none, private or host")
	w.checkRefused(w.startWeir(ci, "submit", "--pool", "images", "--image", "busybox").wait(), 2, "needs a command")
	w.checkRefused(w.startWeir(ci, "submit", "--pool", "images", "--network", "none", "--", "true").wait(), 2, "cannot run without a network")

	// A line of a gigabyte does no harm: the log is truncated, and the job continues.
	a = run("dd if=/dev/zero bs=1048576 count=1024; exit 4", "--log-limit", "1MiB").wait()
	w.checkRefused(a, 1, "failed (exit code 4)")
	if len(a.Out) > 2<<20 {
		t.Errorf("%d bytes of a log that is limited to 1 MiB", len(a.Out))
	}

	slow := run("trap 'echo tidied; exit' TERM; echo begun; while :; do sleep 0.1; done")
	w.WaitUntil("the command to run", func() bool { return slow.out.Contains("\nbegun\n") })
	slow.signal(syscall.SIGINT)
	a = slow.wait()
	w.checkRefused(a, 5)
	w.checkOutputHas(a, "\ntidied\n")
}

// checkOutputHas checks that a text is in the output of a command.
func (w *world) checkOutputHas(a answer, part string) {
	w.t.Helper()
	if !strings.Contains(timeLine.ReplaceAllString(a.Out, "$1"), part) {
		w.t.Errorf("exit code %d, and it does not say %q:\n%s%s", a.Code, part, a.Err, a.Out)
	}
}

// timeLine matches the "Time:" line of a log, whose durations differ in each run.
var timeLine = regexp.MustCompile(`(?m)^Time: waiting .*\n(Job )`)
