//go:build linux

package job_test

import (
	"io"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/git"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder/job"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// project is a repository on a git server, and a worker's parts that build it.
type project struct {
	t        *testing.T
	root     string // directory with the repositories app and lib
	server   string
	config   linux.Config
	engine   *linux.Engine
	source   *git.Source
	executor *job.Executor
	lease    uint64
}

func newProject(t *testing.T) *project {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	p := &project{t: t, root: t.TempDir()}
	p.config = linux.Config{Dir: t.TempDir(), Mirrors: []fetch.Mirror{{Registry: "docker.io", Host: enginetest.ServeBusybox(t), Plain: true}}}
	programs := p.runShell(".", "git init -q app; git init -q lib; git --exec-path")
	server := httptest.NewServer(&cgi.Handler{
		Path:   filepath.Join(programs, "git-http-backend"),
		Env:    []string{"GIT_PROJECT_ROOT=" + p.root, "GIT_HTTP_EXPORT_ALL=1"},
		Stderr: io.Discard,
	})
	t.Cleanup(server.Close)
	p.server = server.URL
	runner, err := supervise.New(t.Context())
	testenv.Must(t, err)
	t.Cleanup(runner.Close)
	if p.source, err = git.New(t.Context(), git.Config{Dir: t.TempDir(), Runner: runner}); err != nil {
		t.Fatal(err)
	}
	p.openEngine()
	t.Cleanup(p.closeEngine)
	return p
}

func (p *project) openEngine() {
	var err error
	if p.engine, err = linux.Open(p.t.Context(), p.config); err != nil {
		p.t.Fatal(err)
	}
	if p.executor, err = job.New(job.Config{
		Settings: jobdir.Settings{WorkDir: filepath.Join(p.root, "work"), Source: p.source},
		Builder:  obuilder.Builder{Engine: p.engine.Engine},
	}); err != nil {
		p.t.Fatal(err)
	}
}

func (p *project) closeEngine() {
	if err := p.engine.Close(); err != nil {
		p.t.Error(err)
	}
}

func (p *project) runShell(dir, script string) string {
	p.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = filepath.Join(p.root, dir)
	cmd.Env = append(os.Environ(), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=a",
		"GIT_AUTHOR_EMAIL=a@b", "GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@b")
	var output strings.Builder
	cmd.Stderr = &output
	out, err := cmd.Output()
	if err != nil {
		p.t.Fatalf("%s: %v\n%s", script, err, &output)
	}
	return strings.TrimSpace(string(out))
}

// commit runs a script in a repository, and commits its changes on a new branch.
func (p *project) commit(repository, script string) string {
	p.t.Helper()
	return p.runShell(repository, script+"\ngit add -A; git commit -q --allow-empty -m next; git branch -f at-$(git rev-parse HEAD); git rev-parse HEAD")
}

// runJob runs steps on busybox, and reports whether the job made a checkout.
func (p *project) runJob(steps string, commits ...string) (o *pb.Outcome, checkedOut bool) {
	p.t.Helper()
	p.lease++
	var log strings.Builder
	o, err := p.executor.Run(p.t.Context(), executor.Task{Lease: p.lease, Spec: &pb.JobSpec{Git: &pb.GitContext{Url: p.server + "/app/.git", Commits: commits},
		Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "((from busybox) " + steps + ")"}}}}, &log)
	if err != nil {
		p.t.Fatalf("%v\n%s", err, &log)
	}
	return o, strings.Contains(log.String(), "Checking out "+commits[0])
}

// buildClone builds steps from a directory that git itself has checked out, and returns the result's id.
func (p *project) buildClone(steps string, commits ...string) string {
	p.t.Helper()
	dir := p.t.TempDir()
	p.runShell(".", "cd "+dir+"; git clone -q -n "+p.server+"/app/.git .; git checkout -q "+strings.Join(commits, "; git merge -q --no-edit ")+
		"; if [ -e .gitmodules ]; then git submodule -q update --init; fi; find . -name .git -prune -exec rm -rf {} +")
	s, err := spec.Parse("((from busybox) " + steps + ")")
	testenv.Must(p.t, err)
	id, err := obuilder.Builder{Engine: p.engine.Engine}.Build(p.t.Context(), obuilder.Request{Spec: s, Context: dir}, io.Discard)
	testenv.Must(p.t, err)
	return id
}

// expectResult checks that a job has the result that a real clone gives.
func (p *project) expectResult(what, steps string, wantCheckout bool, commits ...string) {
	p.t.Helper()
	o, checkedOut := p.runJob(steps, commits...)
	if want := p.buildClone(steps, commits...); o.GetOutput() != want || checkedOut != wantCheckout {
		p.t.Errorf("%s: checked out: %t, want %t; outcome %v, want the result %s", what, checkedOut, wantCheckout, o, want)
	}
}

func TestCopiesCheckOutOnlyOnAMiss(t *testing.T) {
	testenv.Slow(t, "builds some dozen commits")
	p := newProject(t)
	const steps = `(copy (src ./src/ README) (dst /app/) (exclude .git notes .gitattributes))`
	link := func(commit string) string {
		return "mkdir -p src/lib; git update-index --add --cacheinfo 160000," + commit + ",src/lib"
	}
	var last string
	for _, c := range []struct {
		what, script string
		checksOut    bool
	}{
		{"first", "mkdir -p src/deep src2; echo a >src/a; echo b >src/deep/b; echo r >README; ln -s a src/link", true},
		{"same tree", "", false},
		{"other files", "echo x >src2/x; echo x >src.txt; echo x >README.md", false},
		{"excluded files", "mkdir src/notes; echo n >src/notes/n; echo n >src/deep/notes", false},
		{"content", "echo c >src/deep/b", true},
		{"content as before", "echo b >src/deep/b", false},
		{"second source", "echo s >README", true},
		{"mode", "chmod +x src/a", true},
		{"name", "mv src/deep/b src/deep/c", true},
		{"target of a link", "ln -sf deep src/link", true},
		{"file for a link", "rm src/link; printf deep >src/link", true},
		{"directory with only excluded files", "mkdir src/empty; echo n >src/empty/notes", true},
		{"attributes above", "echo 'a text eol=crlf' >.gitattributes", true},
		{"excluded attributes", "echo 'c text eol=crlf' >src/deep/.gitattributes", true},
		{"submodule", `printf '[submodule "lib"]\npath = src/lib\nurl = ../../lib/.git\n' >.gitmodules; ` + link(p.commit("lib", "echo 1 >f")), true},
		{"same submodule", "", false},
		{"newer submodule", link(p.commit("lib", "echo 2 >f")), true},
		{"skipped submodule", "echo 'update = none' >>.gitmodules", true},
	} {
		last = p.commit("app", c.script)
		p.expectResult(c.what, steps, c.checksOut, last)
	}
	p.expectResult("other destination", strings.Replace(steps, "/app/", "/other/", 1), true, last)
	p.expectResult("other user", "(user (uid 1) (gid 1)) "+steps, true, last)
	p.expectResult("fewer exclusions", strings.Replace(steps, "notes", "", 1), true, last)
	p.closeEngine()
	p.openEngine()
	p.expectResult("after a restart", steps, false, last)

	const inside = `(copy (src src/lib/f) (dst /f))`
	p.expectResult("in a submodule", inside, true, p.commit("app", "sed -i /update/d .gitmodules"))
	p.expectResult("in a newer submodule", inside, true, p.commit("app", link(p.commit("lib", "echo 3 >f"))))
}

func TestCopiesOfMerges(t *testing.T) {
	p := newProject(t)
	const steps = `(copy (src src) (dst /src))`
	base := p.commit("app", "mkdir src; echo a >src/a; echo x >x")
	ours := p.commit("app", "echo ours >x")
	theirs := p.commit("app", "git checkout -q "+base+"; echo b >src/b")
	conflicting := p.commit("app", "git checkout -q "+base+"; echo theirs >x")
	p.expectResult("one commit", steps, true, ours)
	p.expectResult("a merge", steps, true, ours, theirs)
	p.expectResult("the same merge", steps, false, ours, theirs)
	for _, steps := range []string{steps, ""} {
		if o, _ := p.runJob(steps, ours, conflicting); o.GetKind() != pb.OutcomeKind_OUTCOME_FAILED || !strings.Contains(o.GetMessage(), "conflict in x") {
			t.Errorf("steps %q on a conflict: %v", steps, o)
		}
	}
	if o, _ := p.runJob("", strings.Repeat("1", 40)); o.GetKind() != pb.OutcomeKind_OUTCOME_FAILED {
		t.Errorf("no copy from a missing commit: %v", o)
	}
}

// Earlier releases stored the results of copy steps without copy keys. Such a result is found by
// its files, and then gets a key.
func TestCopiesFindResultsWithoutKeys(t *testing.T) {
	p := newProject(t)
	const steps = `(copy (src .) (dst /src))`
	commit := p.commit("app", "echo a >a")
	id, results := p.buildClone(steps, commit), p.engine.Count()
	for _, wantCheckout := range []bool{true, false} {
		if o, checkedOut := p.runJob(steps, commit); o.GetOutput() != id || checkedOut != wantCheckout || p.engine.Count() != results {
			t.Errorf("checked out: %t, want %t; outcome %v, want the result %s", checkedOut, wantCheckout, o, id)
		}
	}
	testenv.Must(t, p.engine.Delete(id))
	p.expectResult("after pruning", steps, true, commit)
}

func TestCopiesOfACommitGetOneNewSecond(t *testing.T) {
	p := newProject(t)
	commit := p.commit("app", "echo 1 >first; echo 2 >second")
	const steps = `(shell /bin/sh -ec) (run (shell "touch /before")) (copy (src first) (dst /)) (copy (src second) (dst /))
		(run (shell "touch after; test first -nt before; test ! first -nt after; stat -c %y first second | uniq -d | grep '[.]000000000'"))`
	if o, _ := p.runJob(steps, commit); o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Error(o)
	}
}
