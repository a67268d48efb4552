//go:build linux

package web_test

import (
	"fmt"
	"testing"

	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

func TestBadgeIgnoresOtherClients(t *testing.T) {
	w := startCluster(t, 1)
	ci, stranger := w.NewClient("ci"), w.NewClient("stranger")
	failing, passing := clustertest.Job("fail", "3"), clustertest.Job("ok", "1")
	failing.CacheHint, passing.CacheHint = "team/app", "team/app"
	id := w.submit(ci, failing)
	w.waitForCompleteLog(id)
	w.waitForCompleteLog(w.submit(stranger, passing))
	at, _ := w.serve(web.Options{Capability: w.Admin, BaseURL: site, PublicJobs: true})
	v := w.newVisitor(at)

	v.expect(fmt.Sprint("/job/", id), `href="`+site+`/hint/team%2Fapp/badge.svg?client=ci&amp;pool=linux"`)
	v.expect("/hint/team%2Fapp/badge.svg", "team/app: succeeded") // a URL without a client covers all clients
	v.expect("/hint/team%2Fapp/badge.svg?client=ci&pool=linux", "team/app: failed")
	v.expect("/hint/team%2Fapp/badge.svg?client=nobody", "team/app: no build")
	v.expect("/hint/team%2Fapp/badge.svg?client=", "the client in the address is empty")
	v.expect("/hint/team%2Fapp.json?client=ci", `"state":"failed"`)
	v.expect("/hint/team%2Fapp?client=ci", "client=ci")
	w.signIn(at, stranger).expect("/hint/team%2Fapp/badge.svg?client=ci", "team/app: failed") // as for any visitor
	private, _ := w.serve(web.Options{Capability: w.Admin, BaseURL: site})
	w.signIn(private, stranger).expect("/hint/team%2Fapp/badge.svg?client=ci", "does not share its jobs", "!team/app: ")
}

// CI gives one hint to all jobs and branches of a repository.
func TestBadgeAndHistoryIgnoreOtherBuilds(t *testing.T) {
	w := startCluster(t, 1)
	ci, stranger := w.Client(w.NewClient("ci")), w.Client(w.NewClient("stranger"))
	build := func(as *client.Client, name, ref string, spec *pb.JobSpec) uint64 {
		spec.CacheHint = "app"
		r, err := as.Submit(w.Context(), &pb.SubmitRequest{Pool: "linux", Spec: spec, About: &pb.JobAbout{Name: name, Ref: ref}})
		w.must(err)
		w.waitForCompleteLog(r.Job)
		return r.Job
	}
	id := build(ci, "test", "main", clustertest.Job("fail", "3"))
	build(ci, "lint", "main", clustertest.Job("ok", "1"))
	build(ci, "test", "feature", clustertest.Job("ok", "1"))
	build(stranger, "test", "main", clustertest.Job("ok", "1"))
	at, _ := w.serve(web.Options{Capability: w.Admin, BaseURL: site, PublicJobs: true})
	v := w.newVisitor(at)

	v.expect(fmt.Sprint("/job/", id), "/hint/app/badge.svg?client=ci&amp;name=test&amp;pool=linux&amp;ref=main", "1 of the last 2 builds succeeded")
	v.expect("/hint/app/badge.svg?client=ci&name=test&pool=linux&ref=main", "app: failed")
	v.expect("/hint/app/badge.svg?client=ci&name=test&pool=linux&ref=feature", "app: succeeded")
	v.expect("/hint/app?client=ci&name=test&ref=main", "name=test", "ref=main")
}
