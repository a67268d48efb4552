//go:build linux

package citest

import (
	"encoding/json"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
)

// neededJob is an entry of a workflow's context "needs".
type neededJob struct {
	Outputs map[string]string `json:"outputs"`
	Result  string            `json:"result"`
}

// The verdicts of check.yml. make test-gitea checks them with a runner that is really restarted.
func TestProof(t *testing.T) {
	t.Parallel()
	r := newWorldWithoutWorker(t, local.Config{Nodes: 1}).newRunner()
	script := r.listActionSteps(readExample(t, "check.yml"), nil, nil)[0].script
	proven := neededJob{map[string]string{"unproven": ""}, "success"}
	cutOff := neededJob{map[string]string{"unproven": "true"}, "success"}
	withoutOutput, skipped := neededJob{Result: "success"}, neededJob{Result: "skipped"}
	failed := neededJob{map[string]string{"unproven": "", "result": "success"}, "failure"}
	const onGitea = "GITEA_ACTIONS=true"
	for _, c := range []struct {
		variable string
		needs    map[string]neededJob
		code     int
		says     string
	}{
		{onGitea, map[string]neededJob{"a": proven, "b": proven}, 0, "The build succeeded"},
		{onGitea, map[string]neededJob{"a": proven, "b": cutOff}, 1, "did not run to its end"},
		{onGitea, map[string]neededJob{"a": proven, "b": withoutOutput}, 1, "lacks the output"},
		{onGitea, map[string]neededJob{"a": proven, "b": failed}, 1, "did not succeed"},
		{onGitea, map[string]neededJob{"a": skipped}, 1, "did not succeed"},
		{onGitea, nil, 1, "No job was checked"},
		{"GITEA_ACTIONS=", map[string]neededJob{"a": withoutOutput}, 0, "The build succeeded"},
		{"PENDING=Not built", map[string]neededJob{"a": skipped}, 0, "Not built"},
		{"PENDING=Not built", map[string]neededJob{"a": skipped, "b": proven}, 1, "did not succeed"},
	} {
		needs, err := json.MarshalIndent(c.needs, "", "  ")
		r.Must(err)
		r.check([]step{{shell: "bash", script: script, env: []string{c.variable, "NEEDS=" + string(needs)}}}, c.code, c.says)
	}

	// Gitea may check out an older commit than the one that gets the status.
	needs, err := json.MarshalIndent(map[string]neededJob{"a": proven}, "", "  ")
	r.Must(err)
	r.setVariables(onGitea, "GITHUB_EVENT_NAME=pull_request", "STATUS=weir", "NEEDS="+string(needs))
	withoutServer := "curl() { :; }\n" + script
	r.check([]step{{shell: "bash", script: withoutServer, env: []string{"COMMIT=" + r.commit}}}, 0, "The build succeeded")
	r.check([]step{{shell: "bash", script: withoutServer, env: []string{"COMMIT=" + r.commitTest("newer")}}}, 1, "An older commit")
}
