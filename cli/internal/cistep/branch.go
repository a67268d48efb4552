package cistep

import (
	"cmp"
	"strings"
)

// Branch is the branch that a CI run is for.
type Branch struct {
	Name   string // empty if the run is for a tag or a pull request, or if that is not known
	Commit string // the branch's commit; empty if the CI system does not give its full hash
}

// FindBranch reads the run's branch from the variables of the CI system. It looks at the event as
// well as the name, because a tag or a fork's branch can have any name.
func FindBranch(get func(variable string) string) Branch {
	var name, commit string
	switch {
	case get("GITHUB_ACTIONS") == "true":
		// Other events, such as pull_request_target and issue_comment, name the default branch
		// whatever they are about.
		switch get("GITHUB_EVENT_NAME") {
		case "push", "schedule", "workflow_dispatch":
			if branch, isBranch := strings.CutPrefix(get("GITHUB_REF"), "refs/heads/"); isBranch {
				name, commit = branch, get("GITHUB_SHA")
			}
		}
	case get("GITLAB_CI") == "true":
		if get("CI_COMMIT_TAG")+get("CI_MERGE_REQUEST_IID")+get("CI_EXTERNAL_PULL_REQUEST_IID") == "" {
			name, commit = get("CI_COMMIT_BRANCH"), get("CI_COMMIT_SHA")
		}
	case get("BUILDKITE") == "true":
		if get("BUILDKITE_TAG") == "" && cmp.Or(get("BUILDKITE_PULL_REQUEST"), "false") == "false" {
			name, commit = get("BUILDKITE_BRANCH"), get("BUILDKITE_COMMIT")
		}
	case get("JENKINS_URL")+get("JENKINS_HOME") != "":
		// Only a multibranch pipeline sets BRANCH_NAME. GIT_BRANCH does not tell a branch from a
		// pull request.
		if get("TAG_NAME")+get("CHANGE_ID") == "" {
			name, commit = get("BRANCH_NAME"), get("GIT_COMMIT")
		}
	}
	const shortestHash = 40
	if len(commit) < shortestHash { // Buildkite may say HEAD, or give a short hash
		commit = ""
	}
	return Branch{Name: name, Commit: commit}
}
