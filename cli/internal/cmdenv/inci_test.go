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
		if got := IsInCI(lookUpIn(variables)); got != want {
			t.Errorf("with %s: %v, want %v", variables, got, want)
		}
	}
}

func TestIsInKnownCI(t *testing.T) {
	for variables, want := range map[string]bool{
		"GITHUB_ACTIONS=true": true, "GITLAB_CI=true": true, "BUILDKITE=true": true, "JENKINS_URL=x BUILD_TAG=jenkins-app-7": true,
		"CI=true": false, "JENKINS_URL=x": false, "CI=1 JENKINS_HOME=x": false, "BUILD_TAG=v1": false,
	} {
		if got := IsInKnownCI(lookUpIn(variables)); got != want {
			t.Errorf("with %s: %v, want %v", variables, got, want)
		}
	}
}

// lookUpIn returns a function that finds a variable among words of the form NAME=VALUE.
func lookUpIn(variables string) func(name string) string {
	env := map[string]string{}
	for variable := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(variable, "=")
		env[name] = value
	}
	return func(name string) string { return env[name] }
}
