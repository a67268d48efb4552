package web_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

// TestPages is what people see, in a browser.
func TestPages(t *testing.T) {
	w := start(t)
	ci := w.NewClient("ci")
	for _, c := range []struct {
		name string
		test func(*world)
	}{
		{"a log over a leader's death", func(w *world) { testLiveLog(w, w.submit(ci, clustertest.Job("stream", "live"))) }},
		{"steps", func(w *world) {
			testSteps(w, w.submit(ci, &pb.JobSpec{Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{
				Spec: "(from alpine)\nbase\n(run (shell make))\none\ntwo\nhold steps\n(copy (src a) (dst b))\nthree\n",
			}}}))
		}},
		{"hostile text", func(w *world) {
			spec := clustertest.Job("say", hostile)
			spec.CacheHint = hostileName
			testHostile(w, w.submit(ci, spec))
		}},
		{"changes", func(w *world) { testChanges(w, w.submit(ci, clustertest.Job("hold", "change"))) }},
		{"everybody can use them", func(w *world) { testAccess(w, w.submit(ci, clustertest.Job("say", "\x1b[31mred\x1b[42m on green\n"))) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			own := *w
			own.t = t
			c.test(&own)
			own.calm()
		})
	}
}

// logText is the whole log as the page has it.
const logText = `[...document.querySelectorAll("#log .t")].map(e => e.textContent).join("\n") + "\n"`

// testLiveLog: who looks at a running build sees each line once, also when the leader dies.
func testLiveLog(w *world, id uint64) {
	w.open(fmt.Sprint("/job/", id))
	w.shows("line 100\n")
	dead := w.Leader()
	dead.Crash()
	seen := eval[int](w, `document.querySelectorAll("#log .l").length`)
	w.shows(fmt.Sprintf("line %d\n", seen+300))
	w.builds.Release("live")
	w.shows("succeeded")
	w.shows("Took")
	j, err := w.admin.Jobs().GetJob(w.Context(), &pb.GetJobRequest{Id: id})
	w.must(err)
	if got, want := eval[string](w, logText), w.builds.Payload(j.Attempts[0].Lease); !strings.Contains(got, want) {
		w.t.Errorf("the page has %d bytes of log, the build wrote %d; the page ends with %q", len(got), len(want), got[max(0, len(got)-200):])
	}
	dead.Start()
}

// testSteps: the steps of a build can be folded, also those that come later.
func testSteps(w *world, id uint64) {
	w.open(fmt.Sprint("/job/", id))
	w.shows("hold steps")
	seen := func(want string) {
		w.t.Helper()
		if got := eval[string](w, `[...document.querySelectorAll("#log .l")].filter(e => e.offsetParent).map(e => e.querySelector(".t").textContent).join("|")`); got != want {
			w.t.Errorf("the log shows %q, want %q", got, want)
		}
	}
	w.click("#L4 .fold")
	seen("Building on w1|(from alpine)|base|(run (shell make))")
	w.builds.Release("steps")
	w.shows("Job succeeded")
	seen("Building on w1|(from alpine)|base|(run (shell make))|(copy (src a) (dst b))|three|Job succeeded")
	if n := eval[int](w, `document.querySelectorAll("#steps li").length`); n != 3 {
		w.t.Errorf("%d steps are listed", n)
	}
	w.click("#fold")
	seen("Building on w1|(from alpine)|(run (shell make))|(copy (src a) (dst b))|three|Job succeeded")
	eval[string](w, `location.hash = "#L6"`) // a link to a line opens its step
	w.shows("two")
	w.accessible(fmt.Sprint("/job/", id))
}

const (
	hostileName = `"><img src=x onerror=alert(1)><b>hint` + "\u202e"
	hostile     = "<script>document.title='taken'</script>\n\x1b]0;title\x07<img src=x onerror=alert(1)>\n\x1b[31mred\x1b[0m \x1b[1;999;38;5;9mbright\x1b[m\n" +
		"10%\r50%\r100%\n\u202eesrever\n&lt;b&gt; {{.}} ${x} `\n"
)

// testHostile: what users write is text, whatever it looks like.
func testHostile(w *world, id uint64) {
	w.open(fmt.Sprint("/job/", id))
	w.shows("succeeded")
	for _, page := range []string{fmt.Sprint("/job/", id), "/jobs", "/"} {
		w.open(page)
		w.shows(`"><img src=x onerror=alert(1)><b>hint`)
		if n := eval[int](w, `document.querySelectorAll("main img, main script, main b").length`); n != 0 {
			w.t.Errorf("%s has %d elements that a user wrote", page, n)
		}
	}
	w.open(fmt.Sprint("/job/", id))
	got := eval[string](w, logText)
	for _, want := range []string{
		"<script>document.title='taken'</script>\n", "\n<img src=x onerror=alert(1)>\n", "\nred bright\n", "\n100%\n", "\n\ufffdesrever\n", "\n&lt;b&gt; {{.}} ${x} `\n",
	} {
		if !strings.Contains(got, want) {
			w.t.Errorf("the log lacks %q: %q", want, got)
		}
	}
	if c := eval[string](w, `document.querySelector("#log .c1").textContent`); c != "red" {
		w.t.Errorf("red is %q", c)
	}
}

// testChanges: what the buttons ask for happens, once, and is said on the next page.
func testChanges(w *world, id uint64) {
	w.open(fmt.Sprint("/job/", id))
	w.click("#cancel")
	w.shows("1 job was cancelled.")
	w.shows("Run again")
	w.click("#rerun")
	w.shows("1 job was submitted again.")
	again := eval[string](w, "location.pathname")
	if again == fmt.Sprint("/job/", id) {
		w.t.Errorf("the new job is shown at %s", again)
	}
	w.click("#cancel")
	w.shows("1 job was cancelled.")

	w.open("/pool/linux")
	w.do(chromedp.SendKeys("#reason", "new <disks>"))
	w.click("#acts button")
	w.shows("Pool linux is paused")
	w.shows("new <disks>")
	w.open("/")
	w.shows("pool linux is paused: new <disks>")
	w.open("/pool/linux")
	w.click("#acts button")
	w.shows("Pool linux starts jobs again.")

	w.open("/worker/linux/w1")
	w.click("#acts button")
	w.shows("Worker w1 gets no new jobs.")
	w.open("/workers")
	w.shows("paused")
	w.open("/worker/linux/w1")
	w.click("#acts button")
	w.shows("Worker w1 gets jobs again.")

	w.open("/events?kind=worker")
	w.shows("worker-paused")
	w.open("/audit")
	w.shows("pool.pause")
	w.open("/cluster")
	w.shows("leader")
}

// testAccess: in both colour schemes, on a phone, and without a mouse.
func testAccess(w *world, id uint64) {
	job := fmt.Sprint("/job/", id)
	w.scheme("light", 1280)
	for _, page := range []string{"/", "/jobs", job, "/pool/linux"} {
		w.accessible(page)
	}
	w.scheme("dark", 390)
	for _, page := range []string{job, "/", "/workers", "/audit"} {
		w.accessible(page)
		if over := eval[int](w, "document.documentElement.scrollWidth - innerWidth"); over > 0 {
			w.t.Errorf("%s is %d pixels wider than a phone", page, over)
		}
	}
	w.scheme("light", 1280)
	w.open(job)
	w.do(chromedp.Focus("#log"), chromedp.KeyEvent("/"))                                                        // to the search
	if at := eval[string](w, `document.getElementById("q").value = "", document.activeElement.id`); at != "q" { // the protocol may add the key's character
		w.t.Errorf("after / the focus is at %q", at)
	}
	w.do(chromedp.KeyEvent("red\r"))
	w.shows("1 line")
}
