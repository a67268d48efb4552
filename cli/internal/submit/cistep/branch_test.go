package cistep

import (
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestFindBranch(t *testing.T) {
	const (
		github    = "GITHUB_ACTIONS=true GITHUB_REF_NAME=main "
		gitlab    = "GITLAB_CI=true CI_COMMIT_REF_NAME=main "
		buildkite = "BUILDKITE=true BUILDKITE_BRANCH=main "
		jenkins   = "JENKINS_URL=https://ci.example.org/ "
	)
	hash, main := strings.Repeat("a", 40), Branch{Name: "main"}
	for variables, want := range map[string]Branch{
		"BRANCH_NAME=main CI_COMMIT_BRANCH=main": {},

		github + "GITHUB_EVENT_NAME=push GITHUB_REF=refs/heads/main GITHUB_SHA=" + hash: {Name: "main", Commit: hash},
		github + "GITHUB_EVENT_NAME=push GITHUB_REF=refs/tags/v1 GITHUB_SHA=" + hash:    {Commit: hash},

		github + "GITHUB_EVENT_NAME=schedule GITHUB_REF=refs/heads/main":            main,
		github + "GITHUB_EVENT_NAME=workflow_dispatch GITHUB_REF=refs/heads/a/b":    {Name: "a/b"},
		github + "GITHUB_EVENT_NAME=push GITHUB_REF=refs/tags/main":                 {},
		github + "GITHUB_EVENT_NAME=pull_request GITHUB_HEAD_REF=main":              {},
		github + "GITHUB_EVENT_NAME=pull_request_target GITHUB_REF=refs/heads/main": {},
		github + "GITHUB_EVENT_NAME=workflow_run GITHUB_REF=refs/heads/main":        {},
		github + "GITHUB_EVENT_NAME=pull_request GITHUB_REF=refs/pull/7/merge":      {PullRequest: "7"},
		github + "GITHUB_EVENT_NAME=pull_request GITHUB_REF=refs/heads/main":        {},
		github + "GITHUB_EVENT_NAME=merge_group GITHUB_REF=refs/heads/main":         {},
		github + "GITHUB_EVENT_NAME=push GITHUB_REF=refs/heads/gh-readonly-queue/a": {},
		gitlab + "CI_MERGE_REQUEST_IID=1 CI_MERGE_REQUEST_EVENT_TYPE=merge_train":   {},

		gitlab + "CI_COMMIT_BRANCH=main":                                main,
		gitlab + "CI_COMMIT_TAG=main":                                   {},
		gitlab + "CI_MERGE_REQUEST_IID=1":                               {PullRequest: "!1"},
		gitlab + "CI_COMMIT_BRANCH=main CI_EXTERNAL_PULL_REQUEST_IID=1": {PullRequest: "1"},

		buildkite + "BUILDKITE_PULL_REQUEST=false BUILDKITE_COMMIT=HEAD": main,
		buildkite + "BUILDKITE_PULL_REQUEST=7":                           {PullRequest: "7"},
		buildkite + "BUILDKITE_PULL_REQUEST=false BUILDKITE_TAG=main":    {},

		jenkins + "BRANCH_NAME=main":               main,
		jenkins + "BRANCH_NAME=main TAG_NAME=main": {},
		jenkins + "BRANCH_NAME=main CHANGE_ID=7":   {PullRequest: "7"},
		jenkins + "GIT_BRANCH=origin/main":         {},
	} {
		if got := FindBranch(lookUpIn(variables)); got != want {
			t.Errorf("with %s, the branch is %+v, want %+v", variables, got, want)
		}
	}
}

func TestFindDefaultBranch(t *testing.T) {
	t.Chdir(t.TempDir())
	testenv.Must(t, os.WriteFile("event", []byte(`{"repository": {"default_branch": "trunk"}}`), 0o644))
	const github = "GITHUB_ACTIONS=true GITHUB_REF=refs/heads/own "
	for variables, want := range map[string]string{
		github + "GITHUB_EVENT_NAME=push GITHUB_EVENT_PATH=event": "trunk",
		github + "GITHUB_EVENT_NAME=push CI_DEFAULT_BRANCH=trunk": "",
		github + "GITHUB_EVENT_NAME=schedule":                     "own",
		"GITLAB_CI=true CI_DEFAULT_BRANCH=trunk":                  "trunk",
		"BUILDKITE=true BUILDKITE_PIPELINE_DEFAULT_BRANCH=trunk":  "trunk",
		"JENKINS_URL=x BRANCH_NAME=own CHANGE_TARGET=trunk":       "",
	} {
		if got := FindDefaultBranch(lookUpIn(variables)); got != want {
			t.Errorf("with %s, the default branch is %q, want %q", variables, got, want)
		}
	}
}

func TestFindTag(t *testing.T) {
	for variables, want := range map[string]string{
		"TAG_NAME=v1 CI_COMMIT_TAG=v1":                                          "",
		"GITHUB_ACTIONS=true GITHUB_REF=refs/heads/v1":                          "",
		"GITHUB_ACTIONS=true GITHUB_EVENT_NAME=release GITHUB_REF=refs/tags/v1": "v1",
		"GITLAB_CI=true CI_COMMIT_TAG=v1":                                       "v1",
		"BUILDKITE=true BUILDKITE_TAG=v1":                                       "v1",
		"JENKINS_HOME=/jenkins TAG_NAME=v1":                                     "v1",
	} {
		if got := FindTag(lookUpIn(variables)); got != want {
			t.Errorf("with %s, the tag is %q, want %q", variables, got, want)
		}
	}
}

// lookUpIn returns a function that finds a variable among words of the form NAME=VALUE.
func lookUpIn(variables string) func(name string) string {
	values := map[string]string{}
	for variable := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(variable, "=")
		values[name] = value
	}
	return func(name string) string { return values[name] }
}
