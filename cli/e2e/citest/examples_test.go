//go:build linux

package citest

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

func listGitHubSteps(r *runner) []step { return r.listExampleSteps("github.yml", "build") }

func listGitLabSteps(r *runner) []step { return r.listGitLabExample("gitlab.yml") }

func (r *runner) listGitLabExample(name string) []step {
	var file struct{ Build struct{ Script []string } }
	r.Must(yaml.Unmarshal([]byte(readExample(r.TB, name)), &file))
	capability := filepath.Join(r.home, "capability")
	writeFile(r.TB, capability, readFile(r.TB, r.Path("ci.cap"))) // readable for all, as runners make it
	r.setVariables("GITLAB_CI=true", "CI_PROJECT_DIR="+r.checkout, "CI_JOB_NAME=build: [linux, 2]",
		"CI_DEFAULT_BRANCH=main", "CI_COMMIT_BRANCH="+r.branch, "CI_COMMIT_SHA="+r.commit, "WEIR_CAPABILITY="+capability)
	return []step{{shell: "sh", script: strings.Join(file.Build.Script, "\n")}}
}

func listBuildkiteSteps(r *runner) []step {
	var file struct{ Steps []struct{ Command string } }
	r.Must(yaml.Unmarshal([]byte(readExample(r.TB, "buildkite.yml")), &file))
	writeFile(r.TB, r.home+"/agent", "#!/bin/sh\ncase $1 in secret) cat "+r.Path("ci.cap")+";; annotate) cat >/dev/null;; esac\n")
	r.Must(weirtest.CopyProgram(r.home+"/agent", r.home+"/buildkite-agent"))
	r.setVariables("BUILDKITE=true", "BUILDKITE_BUILD_CHECKOUT_PATH="+r.checkout, "BUILDKITE_BRANCH="+r.branch,
		"BUILDKITE_COMMIT=HEAD", "BUILDKITE_PULL_REQUEST=false", "BUILDKITE_PIPELINE_DEFAULT_BRANCH=main")
	return []step{{shell: "bash", script: strings.ReplaceAll(file.Steps[0].Command, "$$", "$")}}
}

var jenkinsScript = regexp.MustCompile(`(?s)sh '''(.*?)'''`)

// readJenkinsfile returns the steps that install weir, build your own code, and build a fork's.
func readJenkinsfile(r *runner) (install, own, fork step) {
	var steps []step
	for _, found := range jenkinsScript.FindAllStringSubmatch(readExample(r.TB, "Jenkinsfile"), -1) {
		steps = append(steps, step{shell: "sh", script: strings.ReplaceAll(found[1], `\\`, `\`)})
	}
	r.setVariables("JENKINS_URL=https://ci.example.org/", "BUILD_TAG="+r.home, "WORKSPACE_TMP="+r.checkout+"@tmp", "BRANCH_NAME="+r.branch,
		"GIT_URL="+r.repositoryURL(), "GIT_COMMIT="+r.commit, "WEIR_CAPABILITY="+r.Path("ci.cap"))
	return steps[0], steps[1], steps[2]
}

func listJenkinsSteps(r *runner) []step {
	install, own, _ := readJenkinsfile(r)
	return []step{install, own}
}

func TestExamplesBuildFailAndCancel(t *testing.T) {
	t.Parallel()
	for name, listSteps := range map[string]func(*runner) []step{
		"github": listGitHubSteps, "gitlab": listGitLabSteps, "buildkite": listBuildkiteSteps, "jenkins": listJenkinsSteps,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			r := w.newRunner()
			r.setVariables("WEIR_SHA256=" + strings.Repeat("0", 64))
			r.check(listSteps(r), 1, "FAILED")

			w.commitTest(`echo "files: $(ls | xargs)."; echo "cached: $(cat ~/.cache/runs)."; printf x >>~/.cache/runs`)
			for _, cached := range []string{"", "x"} { // the second time is a retry, which builds again
				r = w.newRunner()
				r.check(listSteps(r), 0, "files: Makefile test.sh.", "cached: "+cached+".")
			}

			w.runGit("checkout", "-q", "-b", "change")
			w.commitTest("mkdir reports; cp ~/.cache/runs reports; exit 3")
			r = w.newRunner()
			r.check(listSteps(r), 1, `only reads the caches of "main"`)
			if report := readFile(t, r.checkout+"/reports/runs"); report != "xx" {
				t.Errorf("the report has %q, want what main has cached", report)
			}

			w.commitTest(lastingTest)
			r = w.newRunner()
			r.signalWhenLasting(syscall.SIGTERM)
			r.check(listSteps(r), 5, "cancelled")
		})
	}
}

func TestKilledStepCancelsItsBuild(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commitTest(lastingTest)
	r := w.newRunner()
	r.signalWhenLasting(syscall.SIGKILL)
	job := jobNumber.FindStringSubmatch(r.check(listGitHubSteps(r), -1))[1]
	w.WaitUntil("the build to be cancelled", func() bool { return cancelledState.MatchString(w.RunAsAdmin("job", "show", job)) })
}

var cancelledState = regexp.MustCompile(`(?m)^state +cancelled`)

func TestMatrixEntryFailsAlone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commitTest(`test -e ~/.cache/app || echo "$DB" >~/.cache/app; grep sqlite ~/.cache/app`)
	for code, db := range []string{"sqlite", "postgres"} {
		r := w.newRunner()
		r.check(r.listExampleSteps("github-matrix.yml", "test", "matrix.db", db), code, "weir: job")
	}

	w.commit(map[string]string{".weir.yaml": "pool: " + pool, "test.sh": ""}) // --cache-key is harmless without caches
	r := w.newRunner()
	r.check(r.listExampleSteps("github-matrix.yml", "test", "matrix.db", "sqlite"), 0)
}

func TestRepeatedDeploymentDeploys(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{"deploy.sh": `test "$(cat "$WEIR_SECRETS/DEPLOY_TOKEN")" = swordfish; echo deployed by $WEIR_JOB_ID`})
	for _, job := range []string{"1", "2"} {
		r := w.newRunner()
		r.check(r.listExampleSteps("github-deploy.yml", "deploy", "secrets.DEPLOY_TOKEN", "swordfish"), 0, "deployed by "+job)
	}
	if shown := w.RunAsAdmin("job", "show", "2"); !strings.Contains(shown, "at most once") {
		t.Errorf("the deployment may be repeated:\n%s", shown)
	}
}

func TestArtifactsReachTheNextJob(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{"all.sh": `mkdir bin; printf '#!/bin/sh\necho app with $1' >bin/app; chmod +x bin/app`})
	r := w.newRunner()
	r.check(r.listExampleSteps("github-artifacts.yml", "compile"), 0)
	job := strings.TrimPrefix(strings.TrimSpace(readFile(t, r.home+"/output")), "job=")
	r = w.newRunner()
	r.check(r.listExampleSteps("github-artifacts.yml", "test", "needs.compile.outputs.job", job), 0, "app with --self-test")
}

// A fork's build is the merge of its commit. It needs a pool, and its project file has no effect.
func TestForks(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.runGit("checkout", "-q", "-b", "fork")
	head := w.commit(map[string]string{".weir.yaml": "not: [valid", "test.sh": "cat base"})
	w.runGit("checkout", "-q", "main")
	base := w.commit(map[string]string{"base": "both sides\n"})

	r := w.newRunner()
	commits := []string{"github.event.pull_request.base.sha", base, "github.event.pull_request.head.sha", head}
	r.check(r.listExampleSteps("github-forks.yml", "build", commits...), 1, "set the variable WEIR_FORK_POOL")
	r.check(r.listExampleSteps("github-forks.yml", "build", append(commits, "vars.WEIR_FORK_POOL", pool)...), 0, "both sides")

	r = w.newRunner()
	weirtest.RunGit(t, r.checkout, "fetch", "-q", "--unshallow", "origin", "main", "fork:refs/remotes/origin/PR-1")
	weirtest.RunGit(t, r.checkout, "merge", "-q", "--no-edit", head)
	r.commit = weirtest.RunGit(t, r.checkout, "rev-parse", "HEAD")
	install, _, fork := readJenkinsfile(r)
	fork.shell = "bash" // shells differ in their exit code for a missing variable
	r.check([]step{install, fork}, 1, "a fork needs its own pool")
	r.setVariables("WEIR_FORK_POOL=" + pool)
	r.check([]step{fork}, 0, "both sides")
}

func TestWorkflowsPassActionlint(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "shellcheck", "shellcheck") // actionlint checks the scripts with it
	files, err := filepath.Glob(examplesDir + "github*.yml")
	testenv.Must(t, err)
	actionlint := strings.TrimSpace(weirtest.MustRun(t, exec.Command("../../../.ci/tool", "actionlint")))
	weirtest.MustRun(t, exec.Command(actionlint, files...))
}
