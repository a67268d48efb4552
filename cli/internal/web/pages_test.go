//go:build linux

package web_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

// TestPages tests the pages in a browser.
func TestPages(t *testing.T) {
	w := startWorld(t, 1)
	ci := w.NewClient("ci")
	for _, c := range []struct {
		name string
		test func(*world)
	}{
		{"a log that comes late", func(w *world) { testLateLog(w, ci) }},
		{"a list that changes", func(w *world) { testLiveList(w, ci) }},
		{"steps", func(w *world) {
			testSteps(w, w.submit(ci, scriptedJob("(from alpine)\nbase\n(run (shell make))\none\ntwo\nhold steps\n(copy (src a) (dst b))\nthree\n")))
		}},
		{"groups", func(w *world) { testGroups(w, ci) }},
		{"a failure", func(w *world) { testFailure(w, ci) }},
		{"a waiting job on a phone", func(w *world) { testWaitingJobOnPhone(w, w.submit(ci, unrunnableJob(""))) }},
		{"hostile text", func(w *world) {
			spec := clustertest.Job("say", hostile)
			spec.CacheHint = hostileName
			testEscaping(w, w.submit(ci, spec))
		}},
		{"changes", func(w *world) { testChanges(w, w.submit(ci, unrunnableJob(""))) }},
		{"a long diff", func(w *world) { testLongDiff(w, ci) }},
		{"searching again", func(w *world) { testSearchAgain(w, ci) }},
		{"advice while waiting", func(w *world) { testWaitAdvice(w, ci) }},
		{"the usual duration", func(w *world) { testUsualDuration(w, ci) }},
		{"running a deployment again", func(w *world) { testRerunAsksFirst(w, ci) }},
		{"the notice of a cancellation", func(w *world) { testCancelNotice(w, ci) }},
		{"a public job between attempts", func(w *world) { testPublicRetry(w, ci) }},
		{"a first error that comes late", func(w *world) { testLateFailure(w, ci) }},
		{"an earlier attempt", func(w *world) { testEarlierAttempt(w, ci) }},
		{"Enter in a worker's reason", testEnterKeepsPause},
		{"a cancellation that has not happened", func(w *world) { testLostCancellation(w, ci) }},
		{"public jobs after a sign-in", func(w *world) { testPublicAfterSignIn(w, ci) }},
		{"sign-ins", func(w *world) { testSignIns(w, ci) }},
		{"many local sites", testManyLocalSites},
		{"everybody can use them", func(w *world) {
			testAccessibility(w, w.submit(ci, clustertest.Job("say", "\x1b[31mred\x1b[42m on green\n")))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			own := *w
			own.t = t
			c.test(&own)
			own.checkConsole()
		})
	}
}

// logText is an expression for the whole log as the page shows it.
const logText = `[...document.querySelectorAll("#log .t")].map(e => e.textContent).join("\n") + "\n"`

// A viewer of a running build sees each line exactly once, even if the leader dies.
func TestLiveLogSurvivesLeaderFailure(t *testing.T) {
	w := startWorld(t, 3)
	var text strings.Builder
	for _, gate := range []string{"before", "during", "after"} {
		for i := range 100 {
			fmt.Fprintln(&text, gate, i)
		}
		fmt.Fprintln(&text, "hold", gate)
	}
	id := w.submit(w.NewClient("ci"), scriptedJob(text.String()))
	w.open(fmt.Sprint("/job/", id))
	w.waitForValue(logText, "hold before")
	eval[bool](w, "window.same = true")
	dead := w.Leader()
	w.builds.Release("before") // these lines are in flight
	dead.Crash()
	w.builds.Release("during")
	w.waitForValue(logText, "hold after")
	w.builds.Release("after")
	w.waitForValue(`"^" + `+logText+` + "$"`, "^Building on w1\n"+text.String()+"Job succeeded\n$")
	w.waitForText("Took")
	w.waitUntilTrue("window.same")
}

// scriptedJob returns a job that prints text, and waits at each line "hold NAME".
func scriptedJob(text string) *pb.JobSpec {
	return &pb.JobSpec{Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: text}}}
}

// testLateLog checks that a link to log lines works even if the page loads before the log exists,
// and the first request to follow the log gets an error page.
func testLateLog(w *world, ci capability.Capability) {
	pause := func(resume bool) {
		_, err := w.admin.Admin().PausePool(w.Context(), &pb.PausePoolRequest{Name: "linux", Resume: resume})
		w.must(err)
	}
	pause(false)
	id := w.submit(ci, clustertest.Job("ok", "100000"))
	w.open(fmt.Sprint("/job/", id, "#L120-L122"))
	w.waitForText("paused")
	eval[bool](w, `const Real = EventSource; // until window.mended is set, it requests a URL that is not a stream
		window.EventSource = class extends Real { constructor(url) { super(window.mended ? url : "/healthz"); } }; true`)
	pause(true)
	w.waitForCompleteLog(id)
	w.waitForText("The log cannot be followed now")
	eval[bool](w, "window.mended = true")
	w.waitForValue(`[...document.querySelectorAll(".chosen")].map(e => e.id)`, "L120,L121,L122")
}

// testLiveList checks that new jobs disturb neither the focus nor ticked boxes, and that times are
// in the reader's time zone.
func testLiveList(w *world, ci capability.Capability) {
	_, err := chromedp.Call(w.browser, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kathmandu"})
	w.must(err)
	box := fmt.Sprintf("#job-%d input", w.submit(ci, clustertest.Job("ok", "1")))
	w.open("/jobs")
	w.click(box)
	eval[bool](w, fmt.Sprintf("document.querySelector(%q).focus(), true", box))
	w.waitForValue(fmt.Sprintf(`document.querySelector("#job-%d time")?.title`, w.submit(ci, clustertest.Job("ok", "1"))), "+5:45")
	w.waitUntilTrue(fmt.Sprintf(`document.activeElement.matches("%s:checked") && document.querySelectorAll("#list :checked").length === 1`, box))
	w.click("#all")
	w.waitUntilTrue(`!document.querySelector("[name=job]:not(:checked)")`)
	w.open("/pool/linux")
	w.waitForValue(`document.getElementById("report").search`, "utc-offset")
	w.click("#report")
	w.waitForText("(UTC+05:45)")
}

// testSteps checks that the steps of a build can be folded, including steps that arrive later.
func testSteps(w *world, id uint64) {
	w.open(fmt.Sprint("/job/", id))
	w.waitForValue(logText, "hold steps")
	w.waitUntilTrue(`document.getElementById("L7")`)
	seen := func(want string) {
		w.t.Helper()
		if got := eval[string](w,
			`[...document.querySelectorAll("#log .l")].filter(e => e.offsetParent).map(e => e.querySelector(".t").textContent).join("|")`); got != want {
			w.t.Errorf("the log shows %q, want %q", got, want)
		}
	}
	w.click("#L4 .fold")
	seen("Building on w1|(from alpine)|base|(run (shell make))")
	w.builds.Release("steps")
	w.waitForText("Job succeeded")
	seen("Building on w1|(from alpine)|base|(run (shell make))|(copy (src a) (dst b))|three|Job succeeded")
	if n := eval[int](w, `document.querySelectorAll("#steps li").length`); n != 3 {
		w.t.Errorf("%d steps are listed", n)
	}
	w.click("#fold")
	seen("Building on w1|(from alpine)|(run (shell make))|(copy (src a) (dst b))|three|Job succeeded")
	eval[string](w, `location.hash = "#L6"`) // a link to a line opens its step
	w.waitUntilTrue(`document.getElementById("L6").checkVisibility()`)
	w.waitForCompleteLog(id)
	w.checkAccessibility(fmt.Sprint("/job/", id))
}

const (
	hostileName = `"><img src=x onerror=alert(1)><b>hint` + "\u202e"
	hostile     = "<script>document.title='taken'</script>\n\x1b]0;title\x07<img src=x onerror=alert(1)>\n\x1b[31mred\x1b[0m \x1b[1;999;38;5;9mbright\x1b[m\n" +
		"10%\r50%\r100%\n\u202eesrever\n&lt;b&gt; {{.}} ${x} `\n"
)

// testEscaping checks that user input is shown as text, even if it looks like markup.
func testEscaping(w *world, id uint64) {
	w.waitForCompleteLog(id)
	for _, page := range []string{fmt.Sprint("/job/", id), "/jobs", "/"} {
		w.open(page)
		w.waitForText(`"><img src=x onerror=alert(1)><b>hint`)
		if n := eval[int](w, `document.querySelectorAll("main img, main script, main b").length`); n != 0 {
			w.t.Errorf("%s has %d elements that a user wrote", page, n)
		}
	}
	w.open(fmt.Sprint("/job/", id))
	w.waitForValue(logText, "Job succeeded")
	got := eval[string](w, logText)
	for _, want := range []string{
		"<script>document.title='taken'</script>\n", "\n<img src=x onerror=alert(1)>\n", "\nred bright\n",
		"\n100%\n", "\n\ufffdesrever\n", "\n&lt;b&gt; {{.}} ${x} `\n",
	} {
		if !strings.Contains(got, want) {
			w.t.Errorf("the log lacks %q: %q", want, got)
		}
	}
	if c := eval[string](w, `document.querySelector("#log .c1").textContent`); c != "red" {
		w.t.Errorf("red is %q", c)
	}
}

// testChanges checks that each button takes effect once, and that the next page reports the result.
func testChanges(w *world, id uint64) {
	w.open(fmt.Sprint("/job/", id))
	w.click("#cancel")
	w.click("#confirm")
	w.waitForText("1 job was cancelled.")
	w.waitForText("Run again")
	w.click("#rerun")
	w.waitForText("1 job was submitted again.")
	again := eval[string](w, "location.pathname")
	if again == fmt.Sprint("/job/", id) {
		w.t.Errorf("the new job is shown at %s", again)
	}
	w.click("#cancel")
	w.click("#confirm")
	w.waitForText("1 job was cancelled.")

	w.open("/pool/linux")
	eval[string](w, `document.getElementById("reason").value = "new <disks>"`)
	w.click("#acts [value=pause]")
	w.waitForText("Pool linux is paused")
	w.waitForText("new <disks>")
	w.open("/")
	w.waitForText("pool linux is paused: new <disks>")
	w.open("/pool/linux")
	w.click("#acts [value=unpause]")
	w.waitForText("Pool linux is starting jobs again.")

	w.open("/worker/linux/w1")
	w.waitForText("B free of ")
	w.click("#acts [value=pause]")
	w.waitForText("Worker w1 gets no new jobs.")
	w.open("/")
	w.waitForText("0 of 4")
	w.open("/workers")
	w.waitForText("paused")
	w.open("/worker/linux/w1")
	w.click("#acts [value=unpause]")
	w.waitForText("Worker w1 gets jobs again.")

	w.open("/events?kind=worker")
	w.waitForText("worker-paused")
	w.open("/audit")
	w.waitForText("pool.pause")
	w.open("/cluster")
	w.waitForText("leader")
}

// testAccessibility checks both colour schemes, a phone's width, and use without a mouse.
func testAccessibility(w *world, id uint64) {
	w.waitForCompleteLog(id)
	job := fmt.Sprint("/job/", id)
	w.emulateDisplay("light", 1280)
	for _, page := range []string{"/", "/jobs?cache-hint=" + url.QueryEscape(hostileName), job, "/pool/linux", "/pool/linux/report", "/cluster", "/sign-in"} {
		w.checkAccessibility(page)
	}
	w.emulateDisplay("dark", 390)
	for _, page := range []string{job, "/", "/jobs", "/pool/linux/report", "/workers", "/worker/linux/w1", "/events?kind=worker", "/audit"} {
		w.checkAccessibility(page)
		if over := eval[int](w, "document.documentElement.scrollWidth - innerWidth"); over > 0 {
			w.t.Errorf("%s is %d pixels wider than a phone", page, over)
		}
	}
	w.emulateDisplay("light", 1280)
	w.open(job)
	w.runInBrowser(chromedp.Focus("#log"), chromedp.KeyEvent("/")) // "/" moves the focus to the search box
	// The script clears the search box, because the browser protocol may also type the "/".
	if at := eval[string](w, `document.getElementById("q").value = "", document.activeElement.id`); at != "q" {
		w.t.Errorf("after / the focus is at %q", at)
	}
	w.runInBrowser(chromedp.KeyEvent("red\r"))
	w.waitForValue(`document.getElementById("found").textContent`, "1 line")
}

// The empty log of a waiting job hides none of its settings.
func testWaitingJobOnPhone(w *world, id uint64) {
	w.emulateDisplay("light", 390)
	defer w.emulateDisplay("light", 1280)
	w.open(fmt.Sprint("/job/", id))
	w.click("#spec summary")
	w.waitUntilTrue(`document.querySelector("#spec[open]")?.getBoundingClientRect().bottom <= document.getElementById("log").getBoundingClientRect().top`)
}
