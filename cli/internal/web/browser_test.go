//go:build linux

package web_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

// world is a test cluster, its web pages, and a browser that shows them.
type world struct {
	*clustertest.Cluster
	t       testing.TB
	admin   *client.Client
	builds  *clustertest.Builds
	browser context.Context
	baseURL string // the pages' address
	said    *consoleLog
}

// consoleLog collects the browser's console messages.
type consoleLog struct {
	mu    sync.Mutex
	lines []string
}

func (c *consoleLog) add(line string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lines = append(c.lines, line)
}

// drain returns the lines and clears them.
func (c *consoleLog) drain() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	lines := c.lines
	c.lines = nil
	return lines
}

// startWorld starts a cluster, the pages and the browser. Without Chromium the test is skipped.
func startWorld(t testing.TB, nodes int) *world {
	t.Helper()
	testenv.Slow(t, "needs chromium")
	program, err := exec.LookPath("chromium")
	if err != nil {
		if os.Getenv("WEIR_NO_SKIP") != "" {
			t.Fatal(err)
		}
		t.Skip("install chromium to test the pages: ", err)
	}
	w := startCluster(t, nodes)
	w.startBrowser(program)
	link := ""
	w.baseURL, link = w.serve(web.Options{Capability: w.Admin})
	w.open(link)
	return w
}

// startCluster starts everything but the browser. On a busy machine a cluster of several nodes can lose its
// leader at any time; a single node cannot. Leases never expire.
func startCluster(t testing.TB, nodes int) *world {
	t.Helper()
	w := &world{t: t, Cluster: clustertest.Start(t, clustertest.Options{Nodes: nodes}), builds: clustertest.NewBuilds(), said: &consoleLog{}}
	w.admin = w.Client(w.Admin)
	w.StartWorker(w.NewPool("linux", &pb.PoolConfig{LeaseTtlMs: time.Hour.Milliseconds()}), "linux", "w1", 4, w.builds)
	return w
}

// startBrowser starts the browser.
func (w *world) startBrowser(program string) {
	w.t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program), chromedp.WSURLReadTimeout(clustertest.Timeout))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	ctx, stop := chromedp.NewExecAllocator(context.Background(), options...)
	w.t.Cleanup(stop)
	w.browser, stop = chromedp.NewContext(ctx)
	w.t.Cleanup(stop)
	w.must(chromedp.Do(w.browser, chromedp.Navigate("about:blank"))) // the browser lives as long as this context
	said := chromedp.Console(w.browser)
	go func() { // this goroutine ends with the browser
		for m, err := range said {
			if err != nil {
				return
			}
			w.said.add(m.String())
		}
	}()
}

// ownAddress as a BaseURL makes serve use the address that it listens on, which the browser can reach.
const ownAddress = "own address"

// serve serves the pages until the test ends, and returns their address and the sign-in link.
func (w *world) serve(o web.Options) (at, link string) {
	w.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	w.must(err)
	if o.BaseURL == ownAddress {
		o.BaseURL = "http://" + l.Addr().String()
	}
	s, err := web.New(o)
	w.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ctx, l, "", "") }()
	w.t.Cleanup(func() {
		cancel()
		if err := testenv.Receive(w.t, ended); err != nil {
			w.t.Error(err)
		}
		s.Close()
	})
	return "http://" + l.Addr().String(), s.StartURL(l.Addr().String())
}

func (w *world) must(err error) {
	w.t.Helper()
	testenv.Must(w.t, err)
}

func (w *world) runInBrowser(steps ...chromedp.Action[chromedp.Void]) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.browser, clustertest.Timeout)
	defer cancel()
	w.must(chromedp.Do(ctx, steps...))
}

// open navigates to a path on this site or to a full URL.
func (w *world) open(address string) {
	w.t.Helper()
	if strings.HasPrefix(address, "/") {
		address = w.baseURL + address
	}
	w.runInBrowser(chromedp.Navigate(address))
}

// click clicks an element once it is visible. A simulated mouse could miss it, because live pages move.
func (w *world) click(selector string) {
	w.t.Helper()
	it := fmt.Sprintf("document.querySelector(%q)", selector)
	w.waitUntilTrue(it + "?.checkVisibility()")
	eval[bool](w, it+".click(), true")
}

// eval evaluates an expression on the page.
func eval[T any](w *world, expression string) T {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.browser, clustertest.Timeout)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		w.t.Fatalf("evaluate %s: %v", expression, err)
	}
	return v
}

// waitForText waits until the page contains text.
func (w *world) waitForText(text string) {
	w.t.Helper()
	w.waitForValue(`document.body.innerText`, text)
}

// waitForValue waits until the page and its scripts have loaded and the expression's value contains text.
func (w *world) waitForValue(expression, text string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.browser, clustertest.Timeout)
	defer cancel()
	for last := ""; ; {
		got, err := chromedp.Run(ctx, chromedp.Evaluate[string](`document.readyState === "complete" ? String(`+expression+`) : ""`))
		if err == nil { // otherwise the browser may be between two pages
			last = got
		}
		if strings.Contains(last, text) {
			return
		}
		select {
		case <-ctx.Done():
			w.t.Fatalf("%s has no %.2000q (%v):\n%.4000s", expression, text, err, last)
		case <-time.After(30 * time.Millisecond):
		}
	}
}

// waitUntilTrue waits until an expression is true.
func (w *world) waitUntilTrue(expression string) {
	w.t.Helper()
	w.waitForValue("Boolean("+expression+")", "true")
}

// axe is where .ci/browser installs the accessibility checker.
const axe = "weir/axe-core-4.14.2/axe.min.js"

// checkAccessibility fails the test if the page violates WCAG 2.2, level A or AA, or has two landmarks that
// a screen reader cannot tell apart.
func (w *world) checkAccessibility(page string) {
	w.t.Helper()
	cache, err := os.UserCacheDir()
	w.must(err)
	program, err := os.ReadFile(filepath.Join(cache, axe))
	if err != nil {
		if os.Getenv("WEIR_NO_SKIP") != "" {
			w.t.Fatal(err)
		}
		w.t.Skip("run .ci/browser to check the pages: ", err)
	}
	w.open(page)
	w.waitUntilTrue(`!document.querySelector("[data-empty]")`)
	// The page must not change during the check, so refreshes never get a response.
	found := eval[string](w, `XMLHttpRequest.prototype.send = () => {}; stop();`+string(program)+`;
		axe.run(document, {runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"], rules: {"landmark-unique": {enabled: true}},
			resultTypes: ["violations"], preload: false})
			.then(r => r.violations.map(v => v.id + ": " + v.nodes.map(n => n.html).join("; ")).join("\n"))`)
	if found != "" {
		w.t.Errorf("%s:\n%s", page, found)
	}
}

// emulateDisplay sets the preferred colour scheme and the window width.
func (w *world) emulateDisplay(colors string, width int64) {
	w.t.Helper()
	w.runInBrowser(chromedp.EmulateViewport(width, 800))
	_, err := chromedp.Call(w.browser, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: colors}},
	})
	w.must(err)
}

// harmless matches the browser's hints, failed requests that the pages retry, and the errors that testLateLog
// causes.
var harmless = regexp.MustCompile(`^debug: |status of 503|net::ERR_|EventSource's response`)

// checkConsole fails the test if the browser has logged a problem.
func (w *world) checkConsole() {
	w.t.Helper()
	for _, line := range w.said.drain() {
		if !harmless.MatchString(line) {
			w.t.Errorf("the browser says: %s", line)
		}
	}
}

func (w *world) submit(as capability.Capability, spec *pb.JobSpec) uint64 {
	w.t.Helper()
	r, err := w.Client(as).Submit(w.Context(), &pb.SubmitRequest{Pool: "linux", Spec: spec})
	w.must(err)
	return r.Job
}

// waitForCompleteLog waits until a job's log is complete.
func (w *world) waitForCompleteLog(id uint64) {
	w.t.Helper()
	w.Wait("the end of the job and of its log", func() bool {
		j, err := w.admin.Jobs().GetJob(w.Context(), &pb.GetJobRequest{Id: id})
		return err == nil && j.SettledMs != 0 && j.Attempts[0].Log != nil
	})
}
