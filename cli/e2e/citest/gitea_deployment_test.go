//go:build linux

package citest

import (
	"errors"
	"os"
	"path/filepath"
)

// checkPushDuringDeployment checks that a deployment runs to its end, and that the next one waits for it,
// although Gitea cancels a run when its branch gets a new commit.
func checkPushDuringDeployment(g *gitea) error {
	mayEnd := filepath.Join(filepath.Dir(g.dir), "deployment-may-end")
	commands := "sh -c 'make lint; until test -e " + mayEnd + "; do sleep 1; done; make deploy'"
	w := workflow{repository: "push-during-deployment", file: "github-deploy.yml", edits: []string{"make deploy", commands}}
	if err := w.pushRepository(g); err != nil {
		return err
	}
	if _, err := w.waitForLog(g, "lint passes"); err != nil {
		return err
	}
	if err := g.pushFiles(giteaUser+"/"+w.repository, "main", map[string]string{"second": ""}); err != nil {
		return err
	}
	if _, err := w.waitForLog(g, "::notice title=weir job "); err != nil {
		return err
	}
	if err := os.WriteFile(mayEnd, nil, 0o644); err != nil {
		return err
	}
	return w.checkResult(g, result{"cancelled cancelled success success success success", []string{"concurrency key", "deployed"}, "swordfish"})
}

// checkRestartDuringDeployment checks that a run is red if the runner is restarted before the deployment has ended.
func checkRestartDuringDeployment(g *gitea) error {
	mayEnd := filepath.Join(filepath.Dir(g.dir), "cut-off-deployment-may-end")
	commands := "sh -c 'make lint; until test -e " + mayEnd + "; do sleep 1; done; make fail'"
	w := workflow{repository: "restart-during-deployment", file: "github-deploy.yml", edits: []string{"make deploy", commands}}
	if err := w.pushRepository(g); err != nil {
		return err
	}
	if _, err := w.waitForLog(g, "lint passes"); err != nil {
		return err
	}
	if err := errors.Join(g.restartRunner(), os.WriteFile(mayEnd, nil, 0o644)); err != nil {
		return err
	}
	return w.checkResult(g, result{"failure success success", []string{"Z A build did not run to its end"}, "swordfish"})
}
