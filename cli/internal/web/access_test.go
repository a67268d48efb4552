//go:build linux

package web_test

import (
	"fmt"
	"html"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

const site = "http://ci.example.org"

// unrunnableJob returns a job that needs a label which no worker has.
func unrunnableJob(hint string) *pb.JobSpec {
	spec := clustertest.Job("ok", "1")
	spec.CacheHint, spec.Labels = hint, []*pb.Label{{Name: "gpu", Value: "yes"}}
	return spec
}

func (w *world) submitNamed(as capability.Capability, name string, spec *pb.JobSpec) uint64 {
	w.t.Helper()
	r, err := w.Client(as).Submit(w.Context(), &pb.SubmitRequest{Pool: "linux", Spec: spec, About: &pb.JobAbout{Name: name, Ref: "fix/timeouts"}})
	w.must(err)
	return r.Job
}

func (w *world) signIn(at string, with capability.Capability) *visitor {
	w.t.Helper()
	v := w.newVisitor(at)
	if code, _, text := v.request("/sign-in", url.Values{"capability": {with.Reveal()}}); code != http.StatusSeeOther {
		w.t.Fatalf("signing in: %d %s", code, text)
	}
	return v
}

// expect checks that a page contains all the texts. A text that begins with "!" must be absent
// instead.
func (v *visitor) expect(path string, texts ...string) {
	v.w.t.Helper()
	_, _, page := v.request(path, nil)
	for _, text := range texts {
		if wanted, absent := strings.CutPrefix(text, "!"); strings.Contains(page, wanted) == absent {
			v.w.t.Errorf("%s: want %q: %s", path, text, page)
		}
	}
}

var links = regexp.MustCompile(`href="(/[^"#]*)`)

// crawl opens every page that can be reached from the first, and returns them by path.
func (v *visitor) crawl(who string, change ...func(*http.Request)) map[string]string {
	v.w.t.Helper()
	pages := map[string]string{}
	for todo := []string{"/"}; len(todo) > 0; todo = todo[1:] {
		path := todo[0]
		if _, seen := pages[path]; seen || strings.HasPrefix(path, "/sign-in") {
			continue
		}
		code, to, text := v.request(path, nil, change...)
		pages[path] = text
		if code >= http.StatusBadRequest || strings.HasPrefix(to, "/sign-in") {
			v.w.t.Errorf("%s is shown a link to %s, which gives %d %s", who, path, code, to)
		}
		for _, link := range links.FindAllStringSubmatch(text, -1) { // the body of a redirect contains a link too
			todo = append(todo, html.UnescapeString(link[1]))
		}
	}
	return pages
}

// TestAccess tests what each kind of visitor sees of one cluster.
func TestAccess(t *testing.T) {
	testenv.Slow(t, "opens every page as nine kinds of visitor")
	w := startCluster(t, 1)
	w.NewPool("arm", nil)
	ci, other := w.NewClient("ci", "linux"), w.NewClient("other")
	read, _ := w.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ, Note: "private note"})
	for _, spec := range []*pb.JobSpec{clustertest.Job("ok", "1"), clustertest.Job("fail", "3")} { // jobs 1 and 2
		w.waitForCompleteLog(w.submitNamed(ci, "unit tests", spec))
	}
	stuck := unrunnableJob(strings.Repeat("h", 250))
	stuck.Git = &pb.GitContext{Url: "https://git.example.org/acme/payments.git", Commits: []string{strings.Repeat("abcdef01", 5)}}
	w.submitNamed(ci, "train the model", stuck)       // job 3
	w.submit(other, clustertest.Job("hold", "crawl")) // job 4
	w.Wait("job 4 to start", func() bool {
		j, _ := w.admin.Jobs().GetJob(w.Context(), &pb.GetJobRequest{Id: 4})
		return len(j.GetAttempts()) > 0
	})
	_, err := w.admin.Admin().PausePool(w.Context(), &pb.PausePoolRequest{Name: "arm", Reason: "private reason"})
	w.must(err)

	at, _ := w.serve(web.Options{
		Capability: read,
		BaseURL:    site,
		PublicJobs: true,
		UserHeader: "X-User",
		Proxies:    []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
	})
	testLinks(w, at, ci, read)
	testLists(w.signIn(at, read))
	testOwnJobs(w, at, ci, other)
	testPublicJobs(w, at)
}

// testLinks checks that every link that a visitor is shown can be opened.
func testLinks(w *world, at string, ci, read capability.Capability) {
	operator, _ := w.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_OPERATOR})
	onePool, _ := w.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ, Pools: []string{"linux"}})
	crawled := map[string]map[string]string{
		"a visitor of the jobs": w.newVisitor(at).crawl("a visitor of the jobs"),
		"a user of the proxy":   w.newVisitor(at).crawl("a user of the proxy", func(r *http.Request) { r.Header.Set("X-User", "anna") }),
	}
	for who, with := range map[string]capability.Capability{"admin": w.Admin, "operator": operator, "read": read, "one pool": onePool, "submit": ci} {
		crawled[who] = w.signIn(at, with).crawl(who)
	}
	for who, with := range map[string]capability.Capability{"public with read": read, "public with submit": ci} {
		public, _ := w.serve(web.Options{Capability: with, BaseURL: site, Public: true})
		crawled[who] = w.newVisitor(public).crawl(who)
	}
	for who, pages := range crawled {
		if pages["/job/3"] == "" {
			w.t.Errorf("%s finds no way to job 3", who)
		}
	}
	backup, _ := w.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_BACKUP})
	if code, _, text := w.newVisitor(at).request("/sign-in",
		url.Values{"capability": {backup.Reveal()}}); code != http.StatusForbidden || !strings.Contains(text, "cannot read jobs") {
		w.t.Errorf("signing in with a capability that can open no page: %d %s", code, text)
	}
}

// testLists checks that lists describe each job, and that the search finds it.
func testLists(v *visitor) {
	for _, path := range []string{"/", "/jobs", "/pool/linux"} {
		v.expect(path, ">train the model<", ">acme/payments<", ">fix/timeouts<", ">abcdef0<", "!>"+strings.Repeat("h", 50))
	}
	for _, query := range []string{"q=abcdef0", "id=abcdef0", "search=TRAIN+model", "search=acme/pay",
		"repo=acme/payments", "search=hhh", "unrunnable=true&since=7d"} {
		v.expect("/jobs?"+query, `id="job-3"`, `!id="job-1"`)
	}
	v.expect("/jobs?repo=train", "No job matches")
	v.expect("/jobs?q=2", `href="/job/2">See Other`)
	v.expect("/jobs?q=999", "No job matches")
	v.expect("/jobs?since=soon", `value="soon"`, "use one like", "!another capability")
	v.expect("/jobs?name=unit+tests&state=failed", "1 of the last 2 builds succeeded", `aria-label="Job 1 succeeded after`, `!id="job-1"`)
	v.expect("/jobs?q=unit", "1 of the last 2 builds succeeded")
	v.expect("/worker/linux/w1", ">unit tests<", `href="/job/4"`, "busy")
	v.expect("/", "1 thing needs attention", `<li><a href="/job/3">job 3 (train the model) cannot start: `, `<li class="pause"><a href="/pool/arm">`)
}

// testOwnJobs checks that a client sees its name and its own jobs, and that the overview counts the
// jobs of other clients.
func testOwnJobs(w *world, at string, ci, other capability.Capability) {
	v := w.signIn(at, ci)
	v.expect("/", "<span>ci</span>", "None of your jobs are running", "Other clients have 1 running job",
		"job 3 (train the model) cannot start", `!href="/job/4"`)
	v.expect("/pool/linux", ">train the model<", "gpu=yes", `!href="/job/4"`)
	w.signIn(at, other).expect("/", "<span>other</span>", "Other clients have 1 waiting job", "!No jobs are waiting", "!train the model")
}

var routes = regexp.MustCompile(`"(GET|POST) (/[^"]*)"`)

// testPublicJobs checks that no route reveals the nodes or the audit log to a visitor who may see
// only jobs, even while the cluster is down. It stops the cluster.
func testPublicJobs(w *world, at string) {
	source, err := os.ReadFile("web.go")
	w.must(err)
	v, private := w.newVisitor(at), append(w.Admin.Addrs(), "private note", "private reason", "cap-")
	fill := strings.NewReplacer("{$}", "", "{pool}", "linux", "{name}", "w1", "{hint...}", "app.json")
	for _, route := range routes.FindAllStringSubmatch(string(source), -1) {
		for _, id := range []string{"2", "3", "999"} {
			for _, accept := range []string{"text/html", "*/*"} {
				path := strings.ReplaceAll(fill.Replace(route[2]), "{id}", id)
				code, _, text := v.request(path, nil, func(r *http.Request) { r.Method, r.Header["Accept"] = route[1], []string{accept} })
				for _, secret := range private {
					if strings.Contains(text, secret) {
						w.t.Errorf("%s %s (%d) shows %q: %s", route[1], path, code, secret, text)
					}
				}
			}
		}
	}
	v.expect("/job/2/log", "Building on w1")
	for _, path := range []string{"/audit", "/cluster", "/events", "/workers"} {
		if _, to, _ := v.request(path, nil); !strings.HasPrefix(to, "/sign-in") {
			w.t.Errorf("%s does not ask to sign in", path)
		}
	}
	unknown, err := capability.New(capability.NewToken(), []string{"127.0.0.1:1"}, w.Admin.Pins())
	w.must(err)
	withUnknown := func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+unknown.Reveal()) }
	check := func(path string, want int, change ...func(*http.Request)) {
		if code, _, text := v.request(path, nil, change...); code != want || strings.Contains(text, private[0]) {
			w.t.Errorf("%s: status %d, want %d, and no address: %s", path, code, want, text)
		}
	}
	check("/cluster", http.StatusUnauthorized, withUnknown)
	w.Nodes[0].Crash()
	check("/job/998", http.StatusServiceUnavailable)
	check("/cluster", http.StatusServiceUnavailable, withUnknown)
	w.Nodes[0].Start()
}

// testForms checks that mistakes in a form are explained, and that cancelling asks for
// confirmation.
func testForms(w *world, ci capability.Capability) {
	at, _ := w.serve(web.Options{Capability: ci, BaseURL: site})
	v, id := w.signIn(at, ci), fmt.Sprint(w.submitNamed(ci, "lint", unrunnableJob("")))
	_, _, text := v.request("/jobs", nil)
	token := csrf.FindStringSubmatch(text)[1]
	for _, c := range []struct {
		path string
		form url.Values
		says string
	}{
		{"/sign-in", url.Values{"capability": {strings.Repeat("x", 200_000)}}, "too long for a capability"},
		{"/jobs", url.Values{"do": {"ask-to-cancel"}}, "select the jobs first"},
		{"/jobs", url.Values{"do": {"cancel"}, "job": {id}, "reason": {strings.Repeat("x", 5000)}}, "the reason has 5000 bytes"},
	} {
		c.form.Set("csrf", token)
		if code, _, text := v.request(c.path, c.form); code < http.StatusBadRequest || !strings.Contains(text, c.says) ||
			strings.Contains(text, "another capability") {
			w.t.Errorf("want %q: %d %s", c.says, code, text)
		}
	}
	_, to, _ := v.request("/jobs?state=queued", url.Values{"csrf": {token}, "do": {"ask-to-cancel"}, "job": {id}})
	v.expect(to, "Cancel 1 job?", ">lint<", "queued</span>", `action="/jobs?state=queued"`, `name="reason"`)
}
