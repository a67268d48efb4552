//go:build linux

package web_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/executor"
)

// TestJobPage tests the job page and its endpoints without a browser.
func TestJobPage(t *testing.T) {
	w := startCluster(t, 1)
	w.NewPool("idle", &pb.PoolConfig{}) // this pool has no worker, so its jobs' repositories are never fetched
	w.startPool("solver", solver{})
	ci := w.NewClient("ci")
	at, _ := w.serve(web.Options{Capability: ci, BaseURL: "http://ci.example.org", Public: true})
	v := w.newVisitor(at)
	testCommitLinks(w, v, ci)
	testSettings(w, v, ci)
	testShellOffer(w, v, ci)
	testDownloads(w, v, ci)
	testStreams(w, v, ci)
}

func testCommitLinks(w *world, v *visitor, ci capability.Capability) {
	commit := strings.Repeat("ab", 20)
	link := regexp.MustCompile(`href="([^"]*)` + commit + `"`)
	for repo, want := range map[string]string{
		"https://github.com/team/app.git":          "https://github.com/team/app/commit/",
		"ssh://git@gitlab.com:22/team/sub/app.git": "https://gitlab.com/team/sub/app/-/commit/",
		"https://codeberg.org/team/app/":           "https://codeberg.org/team/app/commit/",
		"https://bitbucket.org/team/app":           "https://bitbucket.org/team/app/commits/",
		"https://git.sr.ht/~team/app":              "https://git.sr.ht/~team/app/commit/",
		"https://github.com.example.org/team/app":  "",
	} {
		spec := clustertest.Job("ok", "0")
		spec.Git = &pb.GitContext{Url: repo, Commits: []string{commit}}
		r, err := w.Client(ci).Submit(w.Context(), &pb.SubmitRequest{Pool: "idle", Spec: spec})
		w.must(err)
		code, _, text := v.request(fmt.Sprint("/job/", r.Job), nil)
		if got := link.ReplaceAllString(link.FindString(text), "$1"); code != http.StatusOK || got != want {
			w.t.Errorf("%s: %d, with a link to %q; want %q", repo, code, got, want)
		}
	}
}

func testSettings(w *world, v *visitor, ci capability.Capability) {
	command := &pb.CommandJob{Argv: []string{"make"}, Env: []*pb.EnvVar{{Name: "KEY", Value: "a-token"}}}
	r, err := w.Client(ci).Submit(w.Context(), &pb.SubmitRequest{Pool: "idle", Spec: &pb.JobSpec{
		Kind:     &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Image: "debian", Network: "private", Command: command}},
		Services: []*pb.Service{{Name: "db", Image: "postgres", Env: command.Env}},
		Labels:   []*pb.Label{{Name: "arch", Value: "arm64"}}, Limits: &pb.Limits{Pids: 99}, Concurrency: &pb.Concurrency{Key: "deploy", Most: 1},
	}})
	w.must(err)
	_, _, text := v.request(fmt.Sprint("/job/", r.Job), nil)
	for _, want := range []string{"<dd>private", "db=postgres", "arch=arm64", "99 processes", "with key deploy", "KEY"} {
		if !strings.Contains(text, want) {
			w.t.Errorf("the page lacks %q", want)
		}
	}
	if strings.Contains(text, "a-token") {
		w.t.Error("the page shows the value of a variable")
	}
}

func testShellOffer(w *world, v *visitor, ci capability.Capability) {
	for verb, isOffered := range map[string]bool{"fail": true, "ok": false} {
		id := w.submit(ci, clustertest.Job(verb, "1"))
		testenv.WaitUntil(w.t, "the job to finish", func() bool {
			job, _ := w.Client(ci).Jobs().GetJob(w.Context(), &pb.GetJobRequest{Id: id})
			return job.GetOutcome() != nil
		})
		if _, _, text := v.request(fmt.Sprint("/job/", id), nil); strings.Contains(text, fmt.Sprintf("<code>weir shell %d</code>", id)) != isOffered {
			w.t.Errorf("after %s, the page offers a shell: %t", verb, !isOffered)
		}
	}
}

// oddBytes are bytes that a page does not show verbatim.
const oddBytes = "\x00\xff\x1b[31m<b>\r\u202e\r\n"

// solver runs jobs whose output is their argument.
type solver struct{}

func (solver) Run(_ context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
	_, err := io.WriteString(out, oddBytes)
	return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED, Output: t.Spec.GetCommand().Argv[1]}, err
}

// startPool makes a pool, with a worker that gives its commands to run.
func (w *world) startPool(name string, run executor.Executor) {
	cfg := workerd.Default()
	cfg.Connect = w.NewPool(name, &pb.PoolConfig{LeaseTtlMs: time.Hour.Milliseconds()}).Reveal()
	cfg.Name, cfg.Pool, cfg.JobUser, cfg.StateDir = "w2", name, "nobody", filepath.Join(w.t.TempDir(), "w2")
	cfg.MetricsListen = ""
	w.must(cfg.Complete())
	daemon, err := workerd.Open(cfg, func(workerd.Env) (map[string]executor.Executor, error) {
		return map[string]executor.Executor{"command": run}, nil
	}, hclog.NewNullLogger())
	w.must(err)
	ended := make(chan error, 1)
	go func() { ended <- daemon.Run(context.Background()) }()
	w.t.Cleanup(func() {
		daemon.Stop()
		w.must(testenv.Receive(w.t, ended))
	})
}

// testDownloads checks that the page shows a job's output or its beginning, and that the output and
// the log download unchanged.
func testDownloads(w *world, v *visitor, ci capability.Capability) {
	for _, output := range []string{"<b>solved", "<b>solved" + strings.Repeat("x", 3000), "<b>solved" + strings.Repeat("é\n", 2000)} {
		r, err := w.Client(ci).Submit(w.Context(), &pb.SubmitRequest{Pool: "solver", Spec: clustertest.Job("solve", output)})
		w.must(err)
		w.waitForCompleteLog(r.Job)
		page, text := fmt.Sprint("/job/", r.Job), ""
		w.Wait("the page to show the output", func() bool { // the page leaves out an output that loads slowly
			_, _, text = v.request(page, nil)
			return strings.Contains(text, `"cause"><code>&lt;b&gt;solved`)
		})
		if linked := strings.Contains(text, `href="`+page+`/output"`); linked != (len(output) > 200) {
			w.t.Errorf("an output of %d bytes has a link: %v", len(output), linked)
		}
		if code, _, got := v.request(page+"/output", nil); code != http.StatusOK || got != output {
			w.t.Errorf("an output of %d bytes: %d %q", len(output), code, got)
		}
		log := ""
		w.must(w.admin.Tail(w.Context(), &pb.ReadLogRequest{Job: r.Job, Attempt: 1}, func(d *pb.LogData) error {
			log += string(d.Data)
			return nil
		}))
		if code, _, got := v.request(page+"/log?download=1", nil); code != http.StatusOK || got != log || !strings.Contains(got, oddBytes) {
			w.t.Errorf("the log: %d %q; want %q", code, got, log)
		}
	}
}

// testStreams checks that a viewer with 20 open logs cannot open another until one is closed, and
// that other viewers can.
func testStreams(w *world, v *visitor, ci capability.Capability) {
	page := fmt.Sprint("/job/", w.submit(ci, clustertest.Job("hold", "streams")))
	signed := func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+ci.Reveal()) }
	gets := func(want int, path string, as ...func(*http.Request)) {
		w.Wait(fmt.Sprint("status ", want, " for ", path), func() bool {
			code, _, _ := v.request(page+path, nil, as...)
			return code == want
		})
	}
	gets(http.StatusOK, "/lines", signed)
	gets(http.StatusNotFound, "/output")
	var last io.Closer
	for i := range 20 {
		r, err := http.NewRequestWithContext(w.t.Context(), http.MethodGet, v.at+page+"/follow", nil)
		w.must(err)
		r.Host = "ci.example.org"
		signed(r)
		reply, err := v.http.Do(r)
		w.must(err)
		defer reply.Body.Close()
		last = reply.Body
		if reply.StatusCode != http.StatusOK {
			w.t.Fatalf("stream %d: %s", i+1, reply.Status)
		}
	}
	gets(http.StatusTooManyRequests, "/log", signed)
	gets(http.StatusOK, "/log")
	w.must(last.Close())
	gets(http.StatusOK, "/log", signed)
}
