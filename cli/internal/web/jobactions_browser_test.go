//go:build linux

package web_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/weirbuild/weir/cli/internal/web"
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
	cancel(fmt.Sprint("job=", succeeded), fmt.Sprintf("Not done: %d: ", succeeded))
	w.waitForValue("location.pathname + "+noticeText, fmt.Sprintf("/job/%dNot done", succeeded))
	w.waitForValue(noticeText, "has already ended: succeeded")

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

// testLostCancellation checks that a job's page says that it was not cancelled if the sign-in had ended, on each kind of site.
func testLostCancellation(w *world, ci capability.Capability) {
	id := w.submit(ci, unrunnableJob(""))
	for _, o := range []web.Options{{}, {PublicJobs: true}, {Public: true}} {
		o.Capability, o.BaseURL = w.Admin, ownAddress
		at, _ := w.serve(o)
		w.open(fmt.Sprint(at, "/sign-in?next=/cancel?job=", id))
		w.signInWithForm(ci)
		eval[bool](w, `fetch("/sign-out", {method: "POST"}).then((r) => r.ok)`) // as in another tab
		w.click("#confirm")
		if !o.Public {
			w.signInWithForm(ci)
		}
		w.waitForValue("location.pathname + "+noticeText, fmt.Sprintf("/job/%dYour sign-in had ended, so the job was not cancelled.", id))
	}
	w.waitForJobState(id, pb.JobState_JOB_STATE_QUEUED)
	w.open("about:blank") // the sites are about to stop
}

// testEnterKeepsPause checks that Enter in the field for the reason pauses a worker, but does not unpause it.
func testEnterKeepsPause(w *world) {
	w.StartWorker(w.NewPool("enter", &pb.PoolConfig{LeaseTtlMs: time.Hour.Milliseconds()}), "enter", "w5", 1, w.builds)
	w.Wait("the worker's page", func() bool {
		_, err := w.admin.Admin().ShowWorker(w.Context(), &pb.ShowWorkerRequest{Pool: "enter", Name: "w5"})
		return err == nil
	})
	w.open("/worker/enter/w5")
	w.runInBrowser(chromedp.SendKeys("#reason", "new disk\r"))
	w.waitForValue(noticeText, "gets no new jobs")
	eval[bool](w, `addEventListener("submit", (e) => { e.preventDefault(); window.submitted = true; }), true`)
	w.runInBrowser(chromedp.SendKeys("#reason", "\rtyped"))
	w.waitForValue(`document.getElementById("reason").value`, "typed")
	if eval[bool](w, "Boolean(window.submitted)") {
		w.t.Error("Enter has submitted the form of a paused worker")
	}
}

// stubbornBuild is one build that goes on until it is released, even if it is cancelled.
type stubbornBuild struct{ started, released chan struct{} }

func (b stubbornBuild) Run(ctx context.Context, _ executor.Task, _ io.Writer) (*pb.Outcome, error) {
	close(b.started)
	<-b.released
	<-ctx.Done()
	return executor.Ended(ctx)
}
