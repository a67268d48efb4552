//go:build linux

package chaostest

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
)

// ciScript fails if the cache has the work of another branch than main or its own, which is $0.
const ciScript = `mkdir -p build; echo "$0" >>build/writers; ! grep -vx -e refs/heads/main -e "$0" build/writers || exit 9
yes "$0" | head -c 32000000 >build/objects; cp assets build; echo "$GITHUB_SHA" >program; `

// laterStepsShare is such that one CI job in so many has more than one step.
const laterStepsShare = 3

// ciJob is a job on a fresh runner of GitHub's.
type ciJob struct {
	*soak
	checkout, commit, ref string
	outputs               string // the file in which steps leave their outputs
	env                   []string
}

// runCIJob does what a fresh runner does for a push to main, or for one of two pushes to a pull request.
func (s *soak) runCIJob(b *soakBuild, round int) {
	j := s.prepareRunner(b, round)
	result := j.runStep(b, ciScript+b.finishScript("$(cat source) $GITHUB_SHA", b.name+" "+j.commit), "--cache", "build", "--artifact", "program")
	s.ledger.judgeResult(b, result)
	if result.failure == "" && round%laterStepsShare == 0 {
		j.runLaterSteps()
	}
}

func (s *soak) prepareRunner(b *soakBuild, round int) *ciJob {
	runner := s.Path("runner-" + b.kind)
	j := &ciJob{soak: s, checkout: filepath.Join(runner, "app"), outputs: filepath.Join(runner, "outputs")}
	event := "pull_request"
	j.ref = fmt.Sprintf("refs/pull/%d/merge", round/2)
	if round%5 == 0 {
		event, j.ref = "push", "refs/heads/main"
	}
	s.Must(os.RemoveAll(runner))
	weirtest.RunGit(s.t, s.Dir, "init", "--quiet", j.checkout)
	weirtest.RunGit(s.t, j.checkout, "remote", "add", "origin", outsideURL+"/app")
	assets := make([]byte, 512<<10)
	rand.Read(assets)
	s.Must(os.WriteFile(filepath.Join(j.checkout, "assets"), assets, 0o644))
	s.Must(os.WriteFile(j.outputs, nil, 0o644))
	s.Must(os.Mkdir(filepath.Join(runner, "temp"), 0o755))
	j.commit = s.commitFile(j.checkout, "source", b.name)
	j.env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + runner, "WEIR_CAPABILITY=" + s.Path("ci.cap"),
		"CI=true", "GITHUB_ACTIONS=true", "GITHUB_REPOSITORY=team/app", "GITHUB_SHA=" + j.commit, "GITHUB_EVENT_NAME=" + event,
		"GITHUB_REF=" + j.ref, "GITHUB_OUTPUT=" + j.outputs, "RUNNER_TEMP=" + filepath.Join(runner, "temp")}
	return j
}

// runStep runs a script with weir run, and checks the file that it has stored.
func (j *ciJob) runStep(b *soakBuild, script string, flags ...string) soakResult {
	ctx, cancel := context.WithTimeout(j.t.Context(), soakBuildTimeout)
	defer cancel()
	args := slices.Concat([]string{"run", "--ci", "auto", "--cache-branch", "main", "--artifact", "out", "--pool", "p", "--label", "host=" + sharedWorker},
		flags, []string{"--", "sh", "-c", script, j.ref})
	step := exec.CommandContext(ctx, j.Binary, args...)
	step.Dir = j.checkout
	step.Env = j.env
	var messages strings.Builder
	step.Stderr = &messages
	log, err := step.Output()
	if err != nil {
		return soakResult{log: string(log), failure: fmt.Sprint(err, ": ", messages.String())}
	}
	out, err := os.ReadFile(filepath.Join(j.checkout, "out"))
	j.checkStoredResult(b, string(out), err)
	return soakResult{log: string(log)}
}

var jobOutput = regexp.MustCompile(`(?m)^job=(\d+)$`)

// runLaterSteps runs a step that gets the first one's program as an input, and two that weir must not let pass.
func (j *ciJob) runLaterSteps() {
	outputs, err := os.ReadFile(j.outputs)
	first := jobOutput.FindSubmatch(outputs)
	if first == nil {
		j.fail("a CI step has not named its job: %q, %v", outputs, err)
		return
	}
	j.Must(os.Remove(filepath.Join(j.checkout, "program")))
	b := j.ledger.addBuild("ci-with-input", false)
	j.ledger.judgeResult(b, j.runStep(b, b.finishScript("$(cat program)", j.commit), "--input", string(first[1])))

	j.runWrongStep("ci-in-earlier-cache", "", "--input", "--cache", "build")
	j.runWrongStep("ci-losing-tag", "echo changed >source; git tag lost; ", "--no-write-back")
}

// runWrongStep runs a sound script in a step that must fail with an advice.
func (j *ciJob) runWrongStep(kind, script, advice string, flags ...string) {
	b := j.ledger.addBuild(kind, false)
	result := j.runStep(b, script+b.finishScript("done", "done"), flags...)
	if result.failure == "" || !strings.Contains(result.log, advice) {
		j.fail("%s %s must fail, and advise %s: %s\n%s", formatNow(), b.name, advice, result.failure, result.log)
		return
	}
	j.ledger.addCount(kind+": refused", 1)
}
