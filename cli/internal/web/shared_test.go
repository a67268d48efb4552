//go:build linux

package web_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

// visitor is an HTTP client behind a proxy, which sends the site's public name as the Host.
type visitor struct {
	w    *world
	http http.Client
	at   string
}

func (w *world) newVisitor(at string) *visitor {
	jar, err := cookiejar.New(nil)
	w.must(err)
	return &visitor{w: w, at: at, http: http.Client{Jar: jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
}

// request returns the status, the redirect target and the body. change modifies the request.
func (v *visitor) request(path string, form url.Values, change ...func(*http.Request)) (code int, to, text string) {
	v.w.t.Helper()
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(v.w.Context(), method, v.at+path, strings.NewReader(form.Encode()))
	v.w.must(err)
	r.Host = "ci.example.org"
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for _, f := range change {
		f(r)
	}
	reply, err := v.http.Do(r)
	v.w.must(err)
	defer reply.Body.Close()
	body, err := io.ReadAll(reply.Body)
	v.w.must(err)
	if strings.Contains(string(body)+fmt.Sprint(reply.Header), "wt1_") {
		v.w.t.Errorf("the answer to %s has a capability", path)
	}
	return reply.StatusCode, reply.Header.Get("Location"), string(body)
}

var csrf = regexp.MustCompile(`name="csrf" value="([^"]+)"`)

// TestVisitors tests the server's responses without a browser.
func TestVisitors(t *testing.T) {
	w := startCluster(t, 1)
	ci := w.NewClient("ci")
	job := w.submit(ci, clustertest.Job("hold", "shared"))
	read, _ := w.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ})
	testShared(w, ci, read, job)
	testPublic(w, read, job)
	testProxy(w, read, job)
	testRewritingProxies(w, ci, read, job)
	testBulkActions(w, ci)
	testHint(w, ci)
	testForms(w, ci)
	testRestart(w, read)
}

// testShared checks that each visitor can see and change what their own capability allows.
func testShared(w *world, ci, read capability.Capability, job uint64) {
	at, _ := w.serve(web.Options{Capability: read, BaseURL: "http://ci.example.org/weir"})
	v, page := w.newVisitor(at), fmt.Sprint("/weir/job/", job)

	if code, to, _ := v.request(page, nil); code != http.StatusSeeOther || !strings.HasPrefix(to, "/weir/sign-in?next=") {
		w.t.Errorf("a stranger gets %d %s", code, to)
	}
	if code, _, _ := v.request(page, nil, func(r *http.Request) { r.Host = "evil.example" }); code != http.StatusMisdirectedRequest {
		w.t.Errorf("under another name: %d", code)
	}
	if code, _, text := v.request("/weir/sign-in", url.Values{"capability": {"weir://nonsense"}}); code < 400 || strings.Contains(text, "nonsense") {
		w.t.Errorf("a wrong capability: %d %s", code, text)
	}
	from := func(origin string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set("Origin", origin) }
	}
	entry := url.Values{"capability": {ci.Reveal()}, "next": {"//evil.example"}}
	if code, _, _ := v.request("/weir/sign-in", entry, from("http://evil.example")); code != http.StatusForbidden {
		w.t.Errorf("another site's form: %d", code)
	}
	if code, to, _ := v.request("/weir/sign-in", entry, from("http://ci.example.org")); code != http.StatusSeeOther || to != "/weir/" {
		w.t.Errorf("signed in: %d, to %s", code, to)
	}
	code, _, text := v.request(page, nil)
	token := csrf.FindStringSubmatch(text)
	if code != http.StatusOK || token == nil {
		w.t.Fatalf("the job's page: %d %s", code, text)
	}
	again := url.Values{"job": {fmt.Sprint(job)}, "do": {"cancel"}}
	if code, _, _ := v.request("/weir/jobs", again); code != http.StatusForbidden {
		w.t.Errorf("a form without its token: %d", code)
	}
	again.Set("csrf", token[1])
	if code, to, text := v.request("/weir/jobs", again); code != http.StatusSeeOther || to != page {
		w.t.Errorf("a form with its token: %d, to %s: %s", code, to, text)
	}
	if code, _, _ := v.request("/weir/audit", nil); code != http.StatusForbidden {
		w.t.Errorf("a client sees the audit: %d", code)
	}
}

// testProxy checks that users named by a trusted proxy may read, and that the header is ignored
// from anyone else.
func testProxy(w *world, read capability.Capability, job uint64) {
	o := web.Options{
		Capability: read,
		BaseURL:    "http://ci.example.org",
		UserHeader: "X-Forwarded-User",
		Proxies:    []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
	}
	named := func(r *http.Request) { r.Header.Set("X-Forwarded-User", "anna <b>") }
	at, _ := w.serve(o)
	v, page := w.newVisitor(at), fmt.Sprint("/job/", job)
	if code, _, _ := v.request(page, nil); code != http.StatusSeeOther {
		w.t.Errorf("whom the proxy does not name gets %d", code)
	}
	if code, _, text := v.request(page, nil, named); code != http.StatusOK || !strings.Contains(text, "anna &lt;b&gt;") || csrf.MatchString(text) {
		w.t.Errorf("whom the proxy names gets %d %s", code, text)
	}
	if code, _, _ := v.request("/jobs", url.Values{"job": {fmt.Sprint(job)}, "do": {"cancel"}, "csrf": {""}}, named); code != http.StatusForbidden {
		w.t.Errorf("a change by whom the proxy names: %d", code)
	}
	o.Proxies = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	at, _ = w.serve(o)
	if code, _, _ := w.newVisitor(at).request(page, nil, named); code != http.StatusSeeOther {
		w.t.Errorf("whom somebody else names gets %d", code)
	}
}

// testRewritingProxies checks the changes that proxies usually make to a request.
func testRewritingProxies(w *world, ci, read capability.Capability, job uint64) {
	at, _ := w.serve(web.Options{
		Capability: read, BaseURL: "https://CI.example.org:443/ci", UserHeader: "X-Forwarded-User",
		Proxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
	})
	v, page := w.newVisitor(at), fmt.Sprint("/job/", job)
	for _, c := range []struct {
		name, host, path, token string
		want                    int
	}{
		{"no default port", "ci.example.org", "/ci" + page, "", http.StatusOK},
		{"the dialled address as host", "127.0.0.1:7080", "/ci" + page, "", http.StatusOK},
		{"another host", "evil.example", "/ci" + page, "", http.StatusMisdirectedRequest},
		{"a health check", "balancer.example", "/ci/healthz", "", http.StatusOK},
		{"a page that is named like the health check", "evil.example", "/ci/pool/healthz", "", http.StatusMisdirectedRequest},
		{"stripped prefix", "ci.example.org", page, "", http.StatusOK},
		{"prefix replaced by a slash", "ci.example.org", "/" + page, "", http.StatusOK},
		{"unescaped slash in a hint", "ci.example.org", "/hint/team/app/badge.svg", "", http.StatusOK},
		{"the proxy's own token", "ci.example.org", page, "eyJhbGciOiJub25lIn0.e30.c2ln", http.StatusOK},
		{"a damaged capability", "ci.example.org", page, "weir://cut", http.StatusBadRequest},
	} {
		code, _, text := v.request(c.path, nil, func(r *http.Request) {
			r.Host = c.host
			r.Header.Set("X-Forwarded-User", "anna")
			if c.token != "" {
				r.Header.Set("Authorization", "Bearer "+c.token)
			}
		})
		if code != c.want {
			w.t.Errorf("%s: status %d, want %d: %.200s", c.name, code, c.want, text)
		}
	}
	browser := func(r *http.Request) { r.Header.Set("Origin", "https://ci.example.org") }
	entry := url.Values{"capability": {ci.Reveal()}, "next": {page}}
	if code, to, _ := v.request("/sign-in", entry, browser); code != http.StatusSeeOther || to != "/ci"+page {
		w.t.Errorf("signing in: status %d, to %s", code, to)
	}
}

// testBulkActions checks that one form changes several jobs, each only once however often the form
// is submitted, and that the next page reports the result.
func testBulkActions(w *world, ci capability.Capability) {
	at, _ := w.serve(web.Options{Capability: ci, BaseURL: "http://ci.example.org"})
	v := w.newVisitor(at)
	if code, _, _ := v.request("/sign-in", url.Values{"capability": {ci.Reveal()}}); code != http.StatusSeeOther {
		w.t.Fatalf("signed in: %d", code)
	}
	form := url.Values{"do": {"cancel"}, "once": {"a"}}
	for range 3 {
		form.Add("job", fmt.Sprint(w.submit(ci, unrunnableJob(""))))
	}
	_, _, text := v.request("/jobs", nil)
	form.Set("csrf", csrf.FindStringSubmatch(text)[1])
	newest := func() uint64 {
		list, err := w.admin.Jobs().ListJobs(w.Context(), &pb.ListJobsRequest{Limit: 1})
		w.must(err)
		return list.Jobs[0].Id
	}
	last := newest()
	send := func(want string) {
		w.t.Helper()
		if code, to, text := v.request("/jobs", form); code != http.StatusSeeOther || to != "/jobs" {
			w.t.Fatalf("%v: %d, to %s: %s", form, code, to, text)
		}
		if _, _, text := v.request("/jobs", nil); !strings.Contains(text, want) {
			w.t.Errorf("%v: the next page lacks %q: %s", form, want, text)
		}
	}
	form.Add("job", "999999")
	send("3 jobs were cancelled. Not done: 999999: ")
	form["job"] = form["job"][:3]
	form.Set("do", "rerun")
	send("3 jobs were submitted again.")
	send("3 jobs were submitted again.")
	if now := newest(); now != last+3 {
		w.t.Errorf("3 jobs, submitted again by one form that was sent twice, made %d", now-last)
	}
	form.Set("job", fmt.Sprint(last+1))
	if code, _, _ := v.request("/jobs", form); code != http.StatusConflict {
		w.t.Errorf("a job that has not ended was to run again: %d", code)
	}
	form["job"] = nil
	if code, _, _ := v.request("/jobs", form); code != http.StatusBadRequest {
		w.t.Errorf("no job was chosen: %d", code)
	}
}

// testHint checks that a cache hint has a summary once a job with that hint has finished.
func testHint(w *world, ci capability.Capability) {
	at, _ := w.serve(web.Options{Capability: ci, BaseURL: "http://ci.example.org", Public: true})
	v := w.newVisitor(at)
	if code, _, _ := v.request("/hint/unknown.json", nil); code != http.StatusNotFound {
		w.t.Errorf("a hint without jobs: %d", code)
	}
	spec := clustertest.Job("fail", "3")
	spec.CacheHint = "team/app"
	id := w.submit(ci, spec)
	w.waitForCompleteLog(id)
	if _, _, text := v.request(fmt.Sprint("/job/", id), nil); !strings.Contains(text, `"cause">exit code 3<`) {
		w.t.Errorf("the job's page lacks its exit code: %s", text)
	}
	if code, _, text := v.request("/hint/team%2Fapp.json", nil); code != http.StatusOK || !strings.Contains(text, `"state":"failed","exit_code":3`) {
		w.t.Errorf("the summary of a hint: %d %s", code, text)
	}
	shell := clustertest.Job("ok", "1")
	shell.CacheHint, shell.Reopens = spec.CacheHint, id
	w.waitForCompleteLog(w.submit(ci, shell))
	if _, _, text := v.request("/hint/team/app/badge.svg?pool=linux", nil); !strings.Contains(text, "team/app: failed") {
		w.t.Errorf("the badge shows the result of a shell: %s", text)
	}
	spec.CacheHint = "cancelled"
	w.waitForCompleteLog(w.submit(ci, spec))
	_, err := w.admin.Jobs().Cancel(w.Context(), &pb.CancelRequest{Id: w.submit(ci, unrunnableJob(spec.CacheHint))})
	w.must(err)
	if _, _, text := v.request("/hint/cancelled/badge.svg", nil); !strings.Contains(text, "cancelled: failed") {
		w.t.Errorf("the badge has forgotten the last result: %s", text)
	}
}

// Without a quorum, the pages say what is wrong, and show what one node knows.
func TestPagesWithoutQuorum(t *testing.T) {
	w := startCluster(t, 3)
	read, _ := w.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ})
	job := w.submit(w.NewClient("ci"), clustertest.Job("hold", "quorum")) // a node that has the job also has the capability
	at, _ := w.serve(web.Options{Capability: read, BaseURL: "http://ci.example.org", Public: true})
	v := w.newVisitor(at)
	last := w.Nodes[2].Server.Store()
	w.Wait("the last node to have the job", func() bool {
		var err error
		last.View(func(s *fsm.State) { _, err = s.Job(fsm.JobID(job)) })
		return err == nil
	})
	down := w.Nodes[:2]
	for _, n := range down {
		n.Crash()
	}
	for _, want := range []string{"The cluster has no leader: ", "2 of its 3 nodes must run",
		"n1", ": no answer: ", `href="/pool/linux"`, "may be out of date"} {
		w.Wait("the overview to say "+want, func() bool {
			// the overview does not wait for slow nodes, so ask until it is complete
			code, _, text := v.request("/", nil)
			return code == http.StatusOK && strings.Contains(text, want)
		})
	}
	for _, page := range []string{"/jobs", fmt.Sprint("/job/", job), "/workers", "/cluster", "/audit"} {
		w.Wait("the page "+page, func() bool {
			code, _, _ := v.request(page, nil)
			return code == http.StatusOK
		})
	}
	for _, n := range down {
		n.Start()
	}
	w.Wait("the overview to be up to date", func() bool {
		code, _, text := v.request("/", nil)
		return code == http.StatusOK && !strings.Contains(text, "no leader") && !strings.Contains(text, "out of date")
	})
}

// testPublic checks that visitors without a capability can read, but not change anything.
func testPublic(w *world, read capability.Capability, job uint64) {
	at, _ := w.serve(web.Options{Capability: read, BaseURL: "http://ci.example.org", Public: true})
	v := w.newVisitor(at)
	if code, _, text := v.request(fmt.Sprint("/job/", job, ".json"), nil); code != http.StatusOK ||
		!strings.Contains(text, fmt.Sprintf(`"page":"http://ci.example.org/job/%d"`, job)) {
		w.t.Errorf("the summary: %d %s", code, text)
	}
	if code, _, text := v.request(fmt.Sprint("/job/", job, "/badge.svg"), nil); code != http.StatusOK ||
		!strings.Contains(text, fmt.Sprintf(`aria-label="job %d: `, job)) {
		w.t.Errorf("the badge: %d %s", code, text)
	}
	if code, _, text := v.request("/hint/"+url.PathEscape(hostileName)+"/badge.svg", nil); code != http.StatusOK || strings.Contains(text, "<img") {
		w.t.Errorf("the badge of a hostile hint: %d %s", code, text)
	}
	if code, _, text := v.request(fmt.Sprint("/job/", job), nil); code != http.StatusOK || csrf.MatchString(text) {
		w.t.Errorf("the job's page: %d %s", code, text)
	}
	if code, _, _ := v.request("/jobs", url.Values{"job": {fmt.Sprint(job)}, "do": {"cancel"}, "csrf": {""}}); code != http.StatusForbidden {
		w.t.Errorf("a change by nobody: %d", code)
	}
}
