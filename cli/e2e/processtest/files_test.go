//go:build linux

package processtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

// The commands of docs/files.md move files into and out of jobs.
func TestFileCommands(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Setenv("WEIR_POOL", "files")
	all := start(t, local.Config{Nodes: 1})
	workerCap, ci := all.Path("worker.cap"), all.Path("ci.cap")
	// Unlike createPool, this command also gives the pool a key for secrets.
	all.ok(all.AdminFile, "pool", "create", "files", "--worker-cap", workerCap)
	all.ok(all.AdminFile, "client", "add", "ci", "--pool", "files", "--file", ci)
	all.worker("files", "w1", workerCap, 2)
	for name, test := range map[string]func(*world, string){
		"artifacts": testArtifactCommands, "run": testRunCommand, "caches": testCacheCommands, "retries": testRepeatedUploads,
		"matrix": testMatrixEntries, "failures": testFailureAdvice, "secret in a report": testSecretInReport,
		"a long diff": testLongDiff,
	} {
		t.Run(name, func(t *testing.T) { test(all.forSubtest(t), ci) })
	}
}

// makeTree runs a script in a new directory.
func (w *world) makeTree(script string) (dir string) {
	w.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = w.t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		w.t.Fatalf("%v: %s", err, out)
	}
	return cmd.Dir
}

func (w *world) checkAnswer(a answer, code int, parts ...string) {
	w.t.Helper()
	for _, part := range parts {
		if a.Code != code || !strings.Contains(a.Out+a.Err, part) {
			w.t.Errorf("exit code %d, want %d and %q:\n%s%s", a.Code, code, part, a.Out, a.Err)
		}
	}
}

func (w *world) checkFileHolds(name, want string) {
	w.t.Helper()
	if got, err := os.ReadFile(name); err != nil || string(got) != want {
		w.t.Errorf("%s holds %q (%v), want %q", name, got, err, want)
	}
}

func testArtifactCommands(w *world, ci string) {
	out := filepath.Join(w.t.TempDir(), "out")
	build := w.startWeir(ci, "submit", "--artifact", "bin", "--artifact", "missing", "--download", out, "--", "sh", "-c",
		`mkdir bin; echo 'echo it works' > bin/app; chmod 755 bin/app; ln -s ../../x bin/away; exit 3`)
	w.checkAnswer(build.wait(), 1, "skipped bin/away", "downloaded 1 file", "missing")
	w.checkFileHolds(filepath.Join(out, "bin/app"), "echo it works\n")
	failed := fmt.Sprint(build.job())
	w.checkAnswer(w.weir(ci, "job", "artifacts", failed), 0, "-rwxr-xr-x", "bin/away -> ../../x")
	w.checkAnswer(w.weir(ci, "job", "artifacts", failed, "-o", "json=v2"), 0, `"name": "bin/app"`, `"bytes": 14`)
	again := w.t.TempDir()
	w.checkAnswer(w.weir(ci, "job", "download", failed, again, "**/app", "other"), 4, `matches "other"`)
	w.checkFileHolds(filepath.Join(again, "bin/app"), "echo it works\n")

	test := w.startWeir(ci, "submit", "--input", failed, "--", "sh", "bin/app")
	w.checkAnswer(test.wait(), 0, "it works\n", "has not succeeded")
	passed := fmt.Sprint(test.job())
	w.checkAnswer(w.weir(ci, "job", "show", passed), 0, "the artifacts of job "+failed)
	w.checkAnswer(w.weir(ci, "job", "artifacts", passed), 4, "has no artifacts")
	w.checkAnswer(w.weir(ci, "job", "wait", passed), 0, "succeeded on w1")
	w.checkAnswer(w.weir(ci, "job", "wait", failed, passed), 1, "job "+failed+" failed", "job "+passed+" succeeded")
	w.checkAnswer(w.weir(ci, "job", "wait", "9999", passed), 4, "9999", "succeeded")

	w.checkAnswer(w.weir(ci, "job", "delete-artifacts", failed), 0, "deleted the artifacts")
	w.checkAnswer(w.weir(ci, "job", "delete-artifacts", failed), 0, "already gone")
	w.checkAnswer(w.weir(ci, "job", "download", failed, again), 4, "were deleted")
	w.checkAnswer(w.weir(ci, "job", "show", failed), 0, "deleted (they were")
	w.checkAnswer(w.weir(w.AdminFile, "audit"), 0, "job.delete-artifacts")
	w.checkAnswer(w.weir(ci, "submit", "--artifact", "missing", "--require-artifacts", "--", "true"), 1, `--require-artifacts: "missing" matched nothing`)

	hooks := w.weir(ci, "submit", "--artifact", ".git", "--download", out, "--", "sh", "-c", "mkdir .git; touch .git/config")
	w.checkAnswer(hooks, 7, "refusing to unpack")
}

func testRunCommand(w *world, ci string) {
	top := w.makeTree(`git init -q; git remote add origin git@example.org:team/app.git; mkdir sub ignored
echo ignored > .gitignore; touch ignored/file; echo uncommitted > sub/input
printf 'env: {A: file, B: file}\nartifact: [result]\ncache: [~/run]\n' > .weir.yaml`)
	runIn := func(dir string, args ...string) *command {
		cmd := exec.Command(w.program, append([]string{"run"}, args...)...)
		cmd.Dir = filepath.Join(top, dir)
		return w.launch(cmd, ci)
	}
	build := runIn("sub", "--env", "B=flag", "--", "sh", "-c", `test ! -e ../ignored && echo $(cat input) $A $B > result`)
	w.checkAnswer(build.wait(), 0, "3 files", `left out what git ignores: "ignored"`)
	w.checkFileHolds(filepath.Join(top, "sub/result"), "uncommitted file flag\n")
	w.checkAnswer(w.weir(ci, "job", "show", fmt.Sprint(build.job())), 0, "uploaded directory", "example.org/team/app", "~/run", "result")
	w.checkAnswer(w.weir(ci, "job", "rerun", fmt.Sprint(build.job())), 0, "runs again as")
	w.checkAnswer(runIn("ignored", "--", "true").wait(), 2, "ignored by git")

	// The build sends back two sources, and the user edits one of them meanwhile.
	gate := filepath.Join(w.shared, "edited")
	build = runIn("sub", "--artifact", ".", "--", "sh", "-c", "echo built > result; until test -e "+gate+"; do sleep 0.05; done")
	build.job()
	w.Must(os.WriteFile(filepath.Join(top, "sub/input"), []byte("edited\n"), 0o644))
	w.touch("edited")
	w.checkAnswer(build.wait(), 0, "skipped input: you have changed it")
	w.checkFileHolds(filepath.Join(top, "sub/input"), "edited\n")
	w.checkFileHolds(filepath.Join(top, "sub/result"), "built\n")
}

func testCacheCommands(w *world, ci string) {
	count := func(capFile string) answer {
		return w.weir(capFile, "submit", "--cache", "~/count", "--", "sh", "-c", `echo >> ~/count/file; echo build $(wc -l < ~/count/file)`)
	}
	w.checkAnswer(count(ci), 0, "build 1\n")
	w.WaitUntil("the cache to be saved", func() bool { return strings.Contains(w.ok(ci, "cache", "list"), "~/count") })
	w.checkAnswer(w.weir(ci, "cache", "list", "-o", "json=v2"), 0, `"saved_at"`)

	forks := w.createClient("forks")
	w.ok(w.AdminFile, "client", "set-cache-reader", "forks", "ci")
	w.checkAnswer(w.weir(w.AdminFile, "client", "list"), 0, "(reads ci)")
	w.checkAnswer(count(forks), 0, "build 2\n")
	w.checkAnswer(count(ci), 0, "build 2\n")

	w.checkAnswer(w.weir(ci, "cache", "clear"), 0, "saved cache")
	w.checkAnswer(count(ci), 0, "build 1\n")
}

// --ci-step recognises a repeated step by its uploaded files. Secrets are sealed to the spec that
// refers to those files.
func testRepeatedUploads(w *world, ci string) {
	dir := w.makeTree("echo one > file")
	secret := filepath.Join(w.makeTree("echo swordfish > token"), "token")
	step := func() answer {
		return w.weir(ci, "submit", "--upload", dir, "--ci-step", "s", "--secret", "token:"+secret, "--", "sh", "-c", `cat file "$WEIR_SECRETS/token"`)
	}
	w.checkAnswer(step(), 0, "one\n***")
	w.checkAnswer(step(), 0, "already submitted")
	w.Must(os.WriteFile(filepath.Join(dir, "file"), []byte("two\n"), 0o644))
	w.checkAnswer(step(), 0, "two\n***")
}

// The log names a report that has a secret. The summary then has only counts, and the file keeps its bytes.
func testSecretInReport(w *world, ci string) {
	dir := w.makeTree("echo swordfish > token")
	const report = `<testsuite><testcase name="login"><failure message="401 for %s"/></testcase></testsuite>`
	job := strings.TrimSpace(w.ok(ci, "submit", "--detach", "--secret", "token:"+filepath.Join(dir, "token"), "--artifact", "junit.xml", "--",
		"sh", "-c", `printf '`+report+`' "$(cat "$WEIR_SECRETS/token")" >junit.xml`))
	w.checkAnswer(w.weir(ci, "logs", "--follow", job), 0, `Artifacts: a secret is in "junit.xml"`)
	w.ok(ci, "job", "wait", job)
	if shown := w.ok(ci, "job", "show", job); !strings.Contains(shown, "1 of 1 test failed") || strings.Contains(shown, "swordfish") {
		w.t.Errorf("weir job show prints:\n%s", shown)
	}
	w.ok(ci, "job", "download", job, dir)
	w.checkFileHolds(filepath.Join(dir, "junit.xml"), strings.Replace(report, "%s", "swordfish", 1))
	testCollectedSecret(w, ci, job)
}

// A job without secrets collects a report that has one. The mark also survives a job that only passes on an archive.
func testCollectedSecret(w *world, ci, marked string) {
	runJob := func(artifact, script string, inputs ...string) string {
		args := []string{"submit", "--detach", "--artifact", artifact}
		for _, input := range inputs {
			args = append(args, "--input", input)
		}
		job := strings.TrimSpace(w.ok(ci, append(args, "--", "sh", "-c", script)...))
		w.ok(ci, "job", "wait", job)
		return job
	}
	const deletion = "weir job delete-artifacts "
	clean := runJob("clean.xml", `echo '<testsuite><testcase name="sum"><failure/></testcase></testsuite>' >clean.xml`)
	archive := runJob("all.tar", "tar cf all.tar *.xml", clean, marked)
	if shown := w.ok(ci, "job", "show", archive); !strings.HasSuffix(shown, deletion+archive+"\n  "+deletion+marked+"\n") {
		w.t.Errorf("weir job show prints:\n%s", shown)
	}
	collector := runJob("*.xml", "tar xf all.tar", archive)
	if shown := w.ok(ci, "job", "show", collector); !strings.Contains(shown, "2 of 2 tests failed") || strings.Contains(shown, "swordfish") {
		w.t.Errorf("weir job show prints:\n%s", shown)
	}
	w.checkAnswer(w.weir(ci, "job", "show", runJob("*.xml", "true", clean)), 0, "failed:\n  sum")
}
