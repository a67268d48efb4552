//go:build linux

package web_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

func TestSharedJobsOnPages(t *testing.T) {
	w := startCluster(t, 1)
	ci, ada := w.NewClient("ci"), w.NewClient("ada")
	read, _ := w.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ})
	failed := w.submitNamed(ci, "unit tests", clustertest.Job("fail", "3"))
	w.waitForCompleteLog(failed)
	running := w.submitNamed(ci, "long tests", clustertest.Job("stream", "shared"))
	at, _ := w.serve(web.Options{Capability: read, BaseURL: site})
	v, page := w.signIn(at, ada), fmt.Sprint("/job/", failed)
	v.expect(page, "weir client share ci --with ada", "!unit tests")

	w.shareWithAda(pb.JobAccess_JOB_ACCESS_JOBS)
	w.submitNamed(ci, "stuck tests", unrunnableJob(""))
	w.submitNamed(w.NewClient("other"), "private tests", unrunnableJob(""))
	v.expect("/", ">unit tests<", ">long tests<", ">stuck tests<", "shared with you by",
		"Other clients have 1 waiting job", "!private tests", "!Your finished jobs")
	w.signIn(at, read).expect("/", `<span class="tag">ci</span>`, `<span class="tag">other</span>`)
	w.signIn(at, ci).expect("/", ">unit tests<", `!<span class="tag">ci</span>`)
	v.expect("/jobs", "Your jobs", `href="/jobs?client=ci"`, "!unit tests")
	v.expect("/jobs?client=ci", "Jobs of ci", "unit tests", "/jobs?client=ci&amp;ref=", `name="client" value="ci"`, "!Run again", "!Cancel…")
	v.expect(page, "unit tests", "Shared by", "0 of the last 1 build", "!Run again")
	v.expect(fmt.Sprint("/job/", running), "long tests", "!Cancel…")
	v.crawl("a client that sees shared jobs")

	r, err := http.NewRequestWithContext(w.Context(), http.MethodGet, fmt.Sprint(at, "/job/", running, "/follow"), nil)
	w.must(err)
	r.Host = "ci.example.org"
	signedAs(ada)(r)
	following, err := http.DefaultClient.Do(r)
	w.must(err)
	defer following.Body.Close()
	events := bufio.NewReader(following.Body)
	for line := ""; !strings.HasPrefix(line, "data: "); {
		line, err = events.ReadString('\n')
		w.must(err)
	}
	w.shareWithAda(pb.JobAccess_JOB_ACCESS_UNSPECIFIED)
	if rest, err := io.ReadAll(events); err != nil || !strings.Contains(string(rest), "does not share") {
		t.Errorf("the followed log ends with %v: %s", err, rest)
	}
	for _, path := range []string{"", ".json", "/log", "/lines", "/find?q=a", "/follow",
		"/output", "/badge.svg", "/artifacts", "/artifacts.tar", "/artifact?name=a"} {
		w.Wait(page+path+" to be refused", func() bool {
			code, _, _ := v.request(page+path, nil)
			return code == http.StatusForbidden
		})
	}
}

func TestLivePageClosesWhenSharingEnds(t *testing.T) {
	w := startWorld(t, 1)
	ci, ada := w.NewClient("ci"), w.NewClient("ada")
	w.submitNamed(ci, "unit tests", clustertest.Job("fail", "3"))
	w.shareWithAda(pb.JobAccess_JOB_ACCESS_JOBS)
	at, link := w.serve(web.Options{Capability: ada})
	w.open(link)
	w.open(at + "/jobs?client=ci")
	w.waitForText("unit tests")
	w.shareWithAda(pb.JobAccess_JOB_ACCESS_UNSPECIFIED)
	w.waitForText("weir client share ci --with ada")
	w.waitUntilTrue(`!document.body.innerText.includes("unit tests")`)
}

func (w *world) shareWithAda(access pb.JobAccess) {
	w.t.Helper()
	_, err := w.admin.Admin().ShareJobs(w.Context(), &pb.ShareJobsRequest{Client: "ci", Viewers: []string{"ada"}, Access: access})
	w.must(err)
}
