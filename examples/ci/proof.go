//go:build linux

package main

import (
	"encoding/json"
	"errors"
)

// neededJob is an entry of a workflow's context "needs".
type neededJob struct {
	Outputs map[string]string `json:"outputs"`
	Result  string            `json:"result"`
}

// checkProof checks the verdicts of check.yml. make gitea checks it with a runner that is really restarted.
func checkProof(dir string, env []string) error {
	scripts, err := actionScripts("check.yml")
	if err != nil {
		return err
	}
	s := step{name: "check.yml", dir: dir, env: env, shell: "bash", script: scripts[0]}
	proven := neededJob{map[string]string{"unproven": ""}, "success"}
	cutOff := neededJob{map[string]string{"unproven": "true"}, "success"}
	withoutOutput, skipped := neededJob{Result: "success"}, neededJob{Result: "skipped"}
	failed := neededJob{map[string]string{"unproven": "", "result": "success"}, "failure"}
	const onGitea = "GITEA_ACTIONS=true"
	var errs []error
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
		errs = append(errs, err, s.with(c.variable, "NEEDS="+string(needs)).check(try{code: c.code, words: []string{c.says}}))
	}
	return errors.Join(errs...)
}
