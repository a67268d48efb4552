//go:build linux

package web_test

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
	"github.com/weirbuild/weir/workerd/executor"
)

const noticeText = `document.querySelector(".notice")?.textContent`

// testUsualDuration checks that "usually" compares only jobs of the same name.
func testUsualDuration(w *world, ci capability.Capability) {
	run := func(name string) string {
		spec := clustertest.Job("ok", "1")
		spec.CacheHint = "usual"
		id := w.submitNamed(ci, name, spec)
		w.waitForCompleteLog(id)
		return fmt.Sprint("/job/", id)
	}
	for range 3 {
		run("lint")
	}
	page := run("lint")
	w.Wait("the chart to give a usual time", func() bool { // the page leaves out a chart that loads slowly
		w.open(page)
		return strings.Contains(eval[string](w, `document.querySelector(".history")?.textContent ?? ""`), "usually in")
	})
	w.waitForValue(`document.querySelector(".facts").textContent`, "usually")
	for _, c := range []struct{ page, part string }{
		{run("test"), ".facts"},
		{run(""), "main"},
		{"/jobs?cache-hint=usual", "main"},
	} {
		w.open(c.page)
		if text := eval[string](w, fmt.Sprintf("document.querySelector(%q).textContent", c.part)); strings.Contains(text, "usually") {
			w.t.Errorf("%s compares jobs of different names: %s", c.page, text)
		}
	}
}

func (w *world) newestJob() uint64 {
	w.t.Helper()
	list, err := w.admin.Jobs().ListJobs(w.Context(), &pb.ListJobsRequest{Limit: 1})
	w.must(err)
	return list.Jobs[0].Id
}

// testRerunAsksFirst checks that a job with a concurrency key or --at-most-once runs again only after a
// confirmation, from its page and from the list.
func testRerunAsksFirst(w *world, ci capability.Capability) {
	keyed, once := clustertest.Job("ok", "1"), clustertest.Job("ok", "1")
	keyed.Concurrency = &pb.Concurrency{Key: "production", Most: 1}
	once.AtMostOnce = true
	confirm := func(says, notice string, newJobs uint64) {
		w.t.Helper()
		before := w.newestJob()
		w.click("#rerun")
		w.waitForText(says)
		if w.newestJob() != before {
			w.t.Error("a job was submitted before the confirmation")
		}
		w.click("#confirm")
		w.waitForValue(noticeText, notice)
		if have := w.newestJob() - before; have != newJobs {
			w.t.Errorf("%d jobs were submitted, want %d", have, newJobs)
		}
	}
	deployment := w.submit(ci, keyed)
	w.waitForCompleteLog(deployment)
	w.open(fmt.Sprint("/job/", deployment))
	confirm("Has the concurrency key production", "1 job was submitted again.", 1)
	w.checkAccessibility(fmt.Sprint("/rerun?job=", deployment))

	ids := []uint64{w.submit(ci, once), w.submit(ci, clustertest.Job("ok", "1"))}
	for _, id := range ids {
		w.waitForCompleteLog(id)
	}
	w.open("/jobs")
	for _, id := range ids {
		w.click(fmt.Sprintf("#job-%d input", id))
	}
	confirm("Was to run at most once", "2 jobs were submitted again.", 2)
}

// testCancelNotice checks that the notice counts neither jobs that had ended before nor those that still run.
func testCancelNotice(w *world, ci capability.Capability) {
	succeeded := w.submit(ci, clustertest.Job("ok", "1"))
	w.waitForCompleteLog(succeeded)
	waiting, earlier := w.submit(ci, unrunnableJob("")), w.submit(ci, unrunnableJob(""))
	_, err := w.admin.Jobs().Cancel(w.Context(), &pb.CancelRequest{Id: earlier})
	w.must(err)
	cancel := func(query, want string) {
		w.t.Helper()
		w.open("/cancel?" + query)
		w.click("#confirm")
		w.waitForValue(`"^" + `+noticeText, "^"+want)
	}
	cancel(fmt.Sprintf("job=%d&job=%d&job=%d", waiting, earlier, succeeded),
		fmt.Sprintf("1 job was cancelled. Not done: %d: it had already been cancelled; %d: ", earlier, succeeded))
	cancel(fmt.Sprint("job=", waiting), fmt.Sprintf("Not done: %d: it had already been cancelled", waiting))

	build := stubbornBuild{started: make(chan struct{}), released: make(chan struct{})}
	w.startPool("stubborn", build)
	defer close(build.released)
	running := fmt.Sprint("job=", w.submitToPool(ci, "stubborn", clustertest.Job("ok", "1")))
	testenv.Receive(w.t, build.started)
	cancel(running, "1 running job was asked to stop.")
	w.waitForValue(`document.querySelector(".title .state").textContent`, "cancelling")
	cancel(running, "Not done: ")
	w.waitForValue(noticeText, "it had already been asked to stop")
}

// stubbornBuild is one build that goes on until it is released, even if it is cancelled.
type stubbornBuild struct{ started, released chan struct{} }

func (b stubbornBuild) Run(ctx context.Context, _ executor.Task, _ io.Writer) (*pb.Outcome, error) {
	close(b.started)
	<-b.released
	<-ctx.Done()
	return executor.Ended(ctx)
}
