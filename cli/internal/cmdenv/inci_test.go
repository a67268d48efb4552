package cmdenv

import (
	"strings"
	"testing"
)

func TestIsInCI(t *testing.T) {
	for variables, want := range map[string]bool{
		"CI=true": true, "CI=1": true, "CI=woodpecker": true, "GITHUB_ACTIONS=true": true, "GITLAB_CI=true": true, "JENKINS_URL=x": true,
		"GITHUB_TOKEN=true": false, "CI=": false, "CI=false": false, "CI=False": false, "CI=0": false,
		"CI=false GITHUB_ACTIONS=true": true, "CI=0 JENKINS_URL=x": true,
	} {
		env := map[string]string{}
		for variable := range strings.FieldsSeq(variables) {
			name, value, _ := strings.Cut(variable, "=")
			env[name] = value
		}
		if got := IsInCI(func(name string) string { return env[name] }); got != want {
			t.Errorf("with %s: %v, want %v", variables, got, want)
		}
	}
}
