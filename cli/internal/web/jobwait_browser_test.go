//go:build linux

package web_test

import (
	"fmt"
	"time"

	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
	"github.com/weirbuild/weir/workerd"
)

const adviceText = `document.getElementById("advice")?.innerText`

func (w *world) submitToPool(as capability.Capability, pool string, spec *pb.JobSpec) uint64 {
	w.t.Helper()
	r, err := w.Client(as).Submit(w.Context(), &pb.SubmitRequest{Pool: pool, Spec: spec})
	w.must(err)
	return r.Job
}

func (w *world) waitForJobState(id uint64, state pb.JobState) {
	w.t.Helper()
	w.Wait(fmt.Sprint("job ", id, " to be in ", state), func() bool {
		j, _ := w.admin.Jobs().GetJob(w.Context(), &pb.GetJobRequest{Id: id})
		return j.GetState() == state
	})
}

// testWaitAdvice checks that the page of a waiting job says what to do, and whether a worker can run the job.
func testWaitAdvice(w *world, ci capability.Capability) {
	public, _ := w.serve(web.Options{Capability: w.Admin, BaseURL: ownAddress, PublicJobs: true})
	owners, link := w.serve(web.Options{Capability: ci})
	w.open(link)
	checkLacksWorker := func(id uint64) {
		w.t.Helper()
		for _, at := range []string{public, owners, w.baseURL} {
			w.open(fmt.Sprint(at, "/job/", id))
			w.waitForText("No connected worker can run this job.")
			w.waitForValue(adviceText, "Ask the operator to connect a suitable worker to pool small")
		}
	}
	pool := w.NewPool("small", &pb.PoolConfig{LeaseTtlMs: time.Hour.Milliseconds()})
	first := w.submitToPool(ci, "small", clustertest.Job("hold", "advice"))
	checkLacksWorker(first)
	w.StartWorker(pool, "small", "plain", 1, w.builds)
	w.waitForJobState(first, pb.JobState_JOB_STATE_RUNNING)

	gpu := w.StartWorker(pool, "small", "gpu", 1, w.builds, func(c *workerd.Config) { c.Labels = []string{"gpu=yes"} })
	w.waitForCompleteLog(w.submitToPool(ci, "small", unrunnableJob("")))
	w.must(gpu.Stop())
	checkLacksWorker(w.submitToPool(ci, "small", unrunnableJob("")))
	unknownLabel := clustertest.Job("ok", "1")
	unknownLabel.Labels = []*pb.Label{{Name: "arch", Value: "vax"}}
	id := w.submitToPool(ci, "small", unknownLabel)
	checkLacksWorker(id)
	w.checkAccessibility(fmt.Sprint("/job/", id))

	w.open(fmt.Sprint("/job/", w.submitToPool(ci, "small", clustertest.Job("ok", "1"))))
	w.waitForValue(adviceText, "submit it with --priority or --urgent")
	w.waitUntilTrue(`!document.getElementById("no-worker")`)
	_, err := w.admin.Admin().PauseWorkers(w.Context(), &pb.PauseWorkersRequest{Pool: "small", Names: []string{"plain"}})
	w.must(err)
	w.waitForValue(adviceText, "weir worker unpause")
	w.waitUntilTrue(`!document.getElementById("no-worker") && !` + adviceText + `.includes("--priority")`)
	_, err = w.admin.Admin().PausePool(w.Context(), &pb.PausePoolRequest{Name: "small"})
	w.must(err)
	w.waitForValue(adviceText, "weir pool unpause small")
	w.builds.Release("advice")
	w.open("about:blank") // the public site is about to stop
}

// testPublicRetry checks what an anonymous visitor sees of a job between two attempts, and that a link to its
// lines names the attempt and survives the sign-in.
func testPublicRetry(w *world, ci capability.Capability) {
	hour := time.Hour.Milliseconds()
	w.StartWorker(w.NewPool("slow", &pb.PoolConfig{LeaseTtlMs: hour, BackoffMs: hour, MaxBackoffMs: hour}), "slow", "w3", 1, w.builds)
	spec := clustertest.Job("fail", "75")
	spec.RetryExitCodes = []int32{75}
	id := w.submitToPool(ci, "slow", spec)
	w.waitForJobState(id, pb.JobState_JOB_STATE_BACKOFF)
	public, _ := w.serve(web.Options{Capability: w.Admin, BaseURL: ownAddress, PublicJobs: true})
	page := fmt.Sprint(public, "/job/", id)
	w.open(page)
	w.waitForText("Waiting: attempt 1 has ended, and the next one has not started yet")

	link := page + "?attempt=1#L2"
	w.waitForValue(`document.querySelector("#L2 .n")?.href`, link)
	w.click("#L2 .n")
	w.waitForValue("location.href", link)
	w.click("header [data-sign-in]")
	w.signInWithForm(ci)
	w.waitForValue("location.href", link)
	w.waitUntilTrue(`document.querySelector("#L2.chosen")`)
	w.waitForValue(adviceText, "weir tries again by itself")

	private, _ := w.serve(web.Options{Capability: w.Admin, BaseURL: ownAddress})
	link = fmt.Sprint(private, "/job/", id, "?attempt=1#L1-L2")
	w.open(link)
	w.signInWithForm(ci)
	w.waitForValue("location.href", link)
	w.waitForValue(`[...document.querySelectorAll(".chosen")].map(e => e.id)`, "L1,L2")
	w.open("about:blank")
}
