package cistep

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// listVariables returns, as one line, the variables that a job gets on a runner with these variables and this event.
func listVariables(t *testing.T, runner, event string, own ...*pb.EnvVar) string {
	values := map[string]string{"GITHUB_EVENT_PATH": filepath.Join(t.TempDir(), "event.json")}
	testenv.Must(t, os.WriteFile(values["GITHUB_EVENT_PATH"], []byte(event), 0o666))
	for pair := range strings.FieldsSeq(runner) {
		name, value, _ := strings.Cut(pair, "=")
		values[name] = value
	}
	lookUp := func(name string) (string, bool) {
		value, isSet := values[name]
		return value, isSet
	}
	var pairs []string
	for _, v := range ListVariables(lookUp, own) {
		pairs = append(pairs, v.Name+"="+v.Value)
	}
	return strings.Join(pairs, " ")
}

func TestVariablesNameOnlyTheRun(t *testing.T) {
	for runner, want := range map[string]string{
		"GITHUB_ACTIONS=true GITHUB_SHA=c GITHUB_BASE_REF= GITHUB_TOKEN=t GITHUB_SERVER_URL=u GITHUB_OUTPUT=f TAG_NAME=x": "GITHUB_BASE_REF= GITHUB_SHA=c",
		"GITLAB_CI=true CI_COMMIT_TAG=v1 CI_REPOSITORY_URL=u CI_JOB_TOKEN=t CI_COMMIT_TITLE=x GITHUB_SHA=c":               "CI_COMMIT_TAG=v1",
		"BUILDKITE=true BUILDKITE_BRANCH=main BUILDKITE_REPO=u BUILDKITE_MESSAGE=x":                                       "BUILDKITE_BRANCH=main",
		"JENKINS_URL=u CHANGE_TARGET=main CHANGE_TITLE=x GIT_URL=u":                                                       "CHANGE_TARGET=main",
		"CI=true NX_BASE=a NX_HEAD=b TURBO_SCM_BASE=c TURBO_SCM_HEAD=d TURBO_TOKEN=t":                                     "NX_BASE=a NX_HEAD=b TURBO_SCM_BASE=c TURBO_SCM_HEAD=d",
	} {
		if got := listVariables(t, runner, "{}"); got != want {
			t.Errorf("%s gives %q, want %q", runner, got, want)
		}
	}
}

func TestTurboGetsTheBaseOfTheEvent(t *testing.T) {
	const secondPush = `{"action": "synchronize", "before": "first-push", "pull_request": {"base": {"sha": "main"}}}`
	for _, c := range []struct{ runner, event, want string }{
		{"GITHUB_EVENT_NAME=push", `{"before": "earlier"}`, "earlier"},
		{"GITHUB_EVENT_NAME=push TURBO_SCM_BASE=", `{"before": "earlier"}`, "earlier"},
		{"GITHUB_EVENT_NAME=push TURBO_SCM_BASE=own", `{"before": "earlier"}`, "own"},
		{"GITHUB_EVENT_NAME=pull_request", secondPush, "main"},
		{"GITHUB_EVENT_NAME=pull_request", `{"before": "first-push"}`, ""},
		{"GITHUB_EVENT_NAME=merge_group", `{"merge_group": {"base_sha": "queue"}}`, "queue"},
		{"GITHUB_EVENT_NAME=schedule", `{}`, ""},
	} {
		if _, got, _ := strings.Cut(listVariables(t, "GITHUB_ACTIONS=true "+c.runner, c.event), turboBase+"="); got != c.want {
			t.Errorf("%s with %s gives the base %q, want %q", c.runner, c.event, got, c.want)
		}
	}
}

func TestOwnVariablesOverrideThoseOfTheRun(t *testing.T) {
	own := []*pb.EnvVar{{Name: "GITHUB_EVENT_NAME"}, {Name: turboBase}}
	if got := listVariables(t, "GITHUB_ACTIONS=true GITHUB_EVENT_NAME=push GITHUB_SHA=c", `{"before": "b"}`, own...); got != "GITHUB_SHA=c" {
		t.Errorf("the job gets %q", got)
	}
}

func TestManualListsEveryVariable(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/ci.md")
	testenv.Must(t, err)
	for _, name := range slices.Concat(gitHubVariables, gitLabVariables, buildkiteVariables, jenkinsVariables, rangeVariables) {
		if !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("docs/reference/ci.md lacks %s", name)
		}
	}
}

func TestKeyOfStepIgnoresTheRun(t *testing.T) {
	without, err := Step{ID: "s"}.makeKey("p", &pb.JobSpec{})
	testenv.Must(t, err)
	with, err := Step{ID: "s"}.makeKey("p", &pb.JobSpec{CiRun: &pb.CIRun{Variables: []*pb.EnvVar{{Name: "GITHUB_SHA"}}}})
	testenv.Must(t, err)
	if with != without {
		t.Errorf("the keys are %s and %s", with, without)
	}
}
