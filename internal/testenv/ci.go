package testenv

import "os"

// LeaveCI removes the variables by which weir knows that it runs in CI, where it refuses untracked files. Tests then
// behave on a runner as at a desk. Call it in TestMain.
func LeaveCI() {
	for _, name := range []string{"CI", "GITHUB_ACTIONS", "GITEA_ACTIONS", "GITLAB_CI", "BUILDKITE", "JENKINS_URL", "JENKINS_HOME"} {
		_ = os.Unsetenv(name) // fails only for an invalid name
	}
}
