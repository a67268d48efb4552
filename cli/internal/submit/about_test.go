package submit

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestAboutComesFromTheCISystem(t *testing.T) {
	for want, variables := range map[string]map[string]string{
		"CI / test|fix|https://github.com/acme/api/actions/runs/7/attempts/2": {
			"GITHUB_ACTIONS": "true", "GITHUB_WORKFLOW": "CI", "GITHUB_JOB": "test", "GITHUB_HEAD_REF": "fix", "GITHUB_REF_NAME": "17/merge",
			"GITHUB_REPOSITORY": "acme/api", "GITHUB_RUN_ID": "7", "GITHUB_RUN_ATTEMPT": "2",
		},
		"ci.yml / test|main|https://gitea.example/acme/api/commit/c0ffee": {
			"GITHUB_ACTIONS": "true", "GITEA_ACTIONS": "true", "GITHUB_WORKFLOW": "ci.yml", "GITHUB_JOB": "test", "GITHUB_REF_NAME": "main",
			"GITHUB_SERVER_URL": "https://gitea.example/", "GITHUB_REPOSITORY": "acme/api", "GITHUB_RUN_ID": "7", "GITHUB_SHA": "c0ffee",
		},
		"lint|main|https://g.example/j/1": {"GITLAB_CI": "true", "CI_JOB_NAME": "lint", "CI_COMMIT_REF_NAME": "main", "CI_JOB_URL": "https://g.example/j/1"},
		"test:unit:go|v1|https://b.example/9#x": {
			"BUILDKITE": "true", "BUILDKITE_LABEL": ":go: test:unit:go", "BUILDKITE_BRANCH": "main", "BUILDKITE_TAG": "v1",
			"BUILDKITE_BUILD_URL": "https://b.example/9", "BUILDKITE_JOB_ID": "x",
		},
		"api|main|https://j.example/3/": {
			"JENKINS_URL": "https://j.example",
			"JOB_NAME":    "api",
			"GIT_BRANCH":  "origin/main",
			"BUILD_URL":   "https://j.example/3/",
		},
		"||": {"CI_JOB_NAME": "not in GitLab"},
	} {
		get := func(name string) string { return variables[name] }
		if a := aboutFromCI("auto", get); a.Name+"|"+a.Ref+"|"+a.Link != want {
			t.Errorf("got %v, want %s", a, want)
		}
		if a := aboutFromCI("none", get); fsm.KnownAbout(a) != nil {
			t.Errorf("without --ci: %v", a)
		}
	}
}

func TestAutomaticAboutIsAlwaysValid(t *testing.T) {
	t.Setenv("CI_JOB_NAME", "a\n\xff"+strings.Repeat("ü", 500))
	t.Setenv("CI_COMMIT_REF_NAME", "main")
	t.Setenv("CI_JOB_URL", "https://me:hush@g.example/1")
	var o AboutOptions
	f := cmdline.NewFlagSet()
	o.AddFlags(f, "")
	testenv.Must(t, f.Parse([]string{"--ref="}))
	o.findAutomatic(t.Context(), f, "gitlab", nil)
	if a := o.automatic; fsm.ValidateAbout(a) != nil || !strings.HasSuffix(a.GetName(), "ü…") || a.Ref != "" || a.Link != "" {
		t.Errorf("got %v", a)
	}
}
