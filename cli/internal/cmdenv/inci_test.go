package cmdenv

import "testing"

func TestIsInCI(t *testing.T) {
	for variable, want := range map[string]bool{"CI": true, "GITHUB_ACTIONS": true, "GITLAB_CI": true, "JENKINS_URL": true, "GITHUB_TOKEN": false} {
		env := map[string]string{variable: "true"}
		if got := IsInCI(func(name string) string { return env[name] }); got != want {
			t.Errorf("with %s: %v, want %v", variable, got, want)
		}
	}
}
