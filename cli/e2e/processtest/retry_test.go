//go:build linux

package processtest

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// retryKind is a kind of submit whose retry must find the job of the first try.
type retryKind struct {
	command, flags, argv string
}

var retryKinds = map[string]retryKind{
	"command":    {"submit", "--env A=b", "-- true"},
	"checkout":   {"submit", "--repo https://git.example.org/app --commit " + strings.Repeat("a", 40), "-- true"},
	"container":  {"submit", "--image busybox --service db=postgres --memory 1GiB", "-- true"},
	"obuilder":   {"submit", "--obuilder build.spec", ""},
	"custom":     {"submit", "--kind lint --payload token", ""},
	"cache-key":  {"submit", "--cache build --cache-key gcc", "-- true"},
	"upload":     {"submit", "--upload . --cache build --artifact out", "-- true"},
	"dockerfile": {"run", "--dockerfile Dockerfile", ""},
	"run-no-git": {"run", "--include-git=false", "-- true"},
	"run":        {"run", "", "-- true"},
	"run-all":    {"run", "--name all --cache build --cache-key gcc --prepare true --secret token:token", "-- true"},
}

// retryRepository makes a repository with a nested one, a tag, an origin and uncommitted changes.
const retryRepository = `commit() { git add .; git -c user.name=a -c user.email=a@example.org commit -qm "$1"; }
	git init -q -b main; git remote add origin https://git.example.org/app
	git init -q -b main nested; (cd nested; echo inner >file; commit inner)
	echo 'FROM scratch' >Dockerfile; echo '((from busybox))' >build.spec; echo hidden >token; commit first 2>&1; git tag v1
	echo staged >staged; git add staged; echo new >untracked`

// shallowBaseRepository makes a repository in which only the base of a pull request is shallow.
const shallowBaseRepository = `commit() { echo "$1" >file; git add .; git -c user.name=a -c user.email=a@example.org commit -qm "$1"; }
	git init -q -b main; commit first
	git init -q -b release .git/forge; (cd .git/forge; commit older; commit newer)
	git fetch -q --depth 1 "file://$PWD/.git/forge" release:refs/remotes/origin/release`

// retrier submits builds of a repository to a pool whose jobs all wait.
type retrier struct {
	*world
	ci, tree string
}

// submitWith submits a build with one release's client.
func (r retrier) submitWith(program string, args ...string) answer {
	cmd := exec.Command(program, strings.Fields(strings.Join(args, " "))...)
	cmd.Dir = r.tree
	cmd.Env = append(cmd.Environ(), "GITHUB_RUN_ATTEMPT=", "BUILDKITE_RETRY_COUNT=")
	return r.launch(cmd, r.ci).wait()
}

// submitJob is submitWith for a submit that must succeed, and returns the job's id.
func (r retrier) submitJob(program string, args ...string) string {
	r.t.Helper()
	a := r.submitWith(program, args...)
	if a.Code != 0 {
		r.t.Fatalf("%q: exit code %d\n%s", args, a.Code, a.Err)
	}
	return strings.TrimSpace(a.Out)
}

// addPausedPool adds a paused pool with a worker and a key for secrets.
func (w *world) addPausedPool(name string) {
	workerCap := w.Path(name + ".cap")
	w.ok(w.AdminFile, "pool", "create", name, "--worker-cap", workerCap)
	w.ok(w.AdminFile, "pool", "pause", name)
	w.worker(name, "w-"+name, workerCap, 1)
}

func TestRetryFindsTheJobOfAnotherRelease(t *testing.T) {
	testenv.Slow(t, "runs the client of the last release")
	t.Parallel()
	w := start(t, local.Config{Nodes: 1})
	w.addPausedPool("p")
	w.addPausedPool("deploy")
	ci := w.Path("ci.cap")
	w.ok(w.AdminFile, "client", "add", "ci", "--pool", "p", "--pool", "deploy", "--file", ci)
	tree := w.makeTree(retryRepository)
	programs := map[string]string{"new": w.program, "released": weirtest.ReleasedProgram(t)}

	for name, kind := range retryKinds {
		t.Run(name, func(t *testing.T) { retrier{w.forSubtest(t), ci, tree}.checkRetries(programs, name, kind) })
	}
	t.Run("shallow base", func(t *testing.T) {
		r := retrier{w.forSubtest(t), ci, w.makeTree(shallowBaseRepository)}
		r.checkRetries(programs, "shallow", retryKind{"run", "--ci gitlab --secret token:file", "-- true"})
	})
	t.Run("other builds", func(t *testing.T) { retrier{w.forSubtest(t), ci, tree}.checkOtherBuildsStayApart(programs) })
	t.Run("replacement", func(t *testing.T) { retrier{w.forSubtest(t), ci, tree}.checkReplacementGetsSecrets(programs) })
}

// checkRetries submits a build with each release, and retries it with the other.
func (r retrier) checkRetries(programs map[string]string, name string, kind retryKind) {
	for _, keyFlag := range []string{"--request-key", "--ci-step"} {
		for first, later := range map[string]string{"released": "new", "new": "released"} {
			args := []string{kind.command, "--pool p --detach", keyFlag, fmt.Sprint(name, "-", first), kind.flags, kind.argv}
			job := r.submitJob(programs[first], args...)
			if a := r.submitWith(programs[later], args...); strings.TrimSpace(a.Out) != job {
				r.t.Errorf("%s: the %s client has submitted job %s, and the %s one gets %q\n%s", keyFlag, first, job, later, a.Out, a.Err)
			}
		}
	}
}

// checkOtherBuildsStayApart checks that names, cache keys and commands separate builds across releases.
func (r retrier) checkOtherBuildsStayApart(programs map[string]string) {
	entry := func(release, name, cacheKey string) string {
		return r.submitJob(programs[release], "run --pool p --detach --ci-step matrix --cache build --secret token:token",
			"--name", name, "--cache-key", cacheKey, "-- true")
	}
	jobs := []string{entry("released", "a", "gcc"), entry("released", "b", "gcc"), entry("new", "c", "gcc"), entry("new", "b", "clang")}
	if distinct := slices.Compact(slices.Sorted(slices.Values(jobs))); len(distinct) != len(jobs) {
		r.t.Errorf("four different builds have the jobs %q", jobs)
	}
	retried := []string{entry("new", "a", "gcc"), entry("new", "b", "gcc"), entry("new", "c", "gcc"), entry("new", "b", "clang")}
	if !slices.Equal(retried, jobs) {
		r.t.Errorf("the builds have the jobs %q, and their retries %q", jobs, retried)
	}
	for release, program := range programs {
		const run = "run --pool p --detach --request-key"
		r.submitJob(program, run, release, "-- true")
		r.checkAnswer(r.submitWith(programs["new"], run, release, "-- false"), 4, "for a different job")
	}
}

// checkReplacementGetsSecrets retries a step whose job of the last release was cancelled.
func (r retrier) checkReplacementGetsSecrets(programs map[string]string) {
	const step = "run --pool deploy --detach --ci-step deploy --secret token:token -- printenv WEIR_SECRETS"
	first := r.submitJob(programs["released"], step)
	r.ok(r.ci, "job", "cancel", first)
	r.ok(r.AdminFile, "pool", "unpause", "deploy")
	second := r.submitJob(programs["new"], step)
	r.ok(r.ci, "job", "wait", second)
	if third := r.submitJob(programs["released"], step); second == first || third != second {
		r.t.Errorf("the three attempts have the jobs %s, %s and %s", first, second, third)
	}
}
