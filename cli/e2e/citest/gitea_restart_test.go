//go:build linux

package citest

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// restartedJobs is a workflow with a matrix. Until the file %[1]s exists, the entry "cut" stays in its
// build or in a step before it, as the two conditions say.
const restartedJobs = `on: push
jobs:
  test:
    runs-on: ubuntu-latest
    strategy:
      matrix:
        entry: [before, cut, later]
    outputs:
      unproven: ${{ !steps.proof.outputs.succeeded || '' }}
    steps:
      - uses: actions/checkout@v7
      - if: ${{ matrix.entry == 'cut' && %[2]t }}
        run: echo "stays $((1 + 1))"; until test -e %[1]s; do sleep 1; done
      - uses: ./.github/actions/setup-weir
      - run: exec weir run --ci auto --cancel-on-disconnect --env "ENTRY=$ENTRY" -- sh -c "$BUILD"
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          ENTRY: ${{ matrix.entry }}
          BUILD: test $ENTRY = cut || exit 0; echo "stays $((1 + 1))"; until test -e %[1]s; do sleep 1; done
      - id: proof
        run: echo succeeded=true >>"$GITHUB_OUTPUT"
  status:
    needs: test
    if: ${{ !cancelled() }}
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/weir-check
        with:
          needs: ${{ toJSON(needs) }}
          status: weir
  deploy:
    needs: test
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/weir-check
        with:
          needs: ${{ toJSON(needs) }}
      - run: make lint
`

// checkRestartedRunner restarts the runner when all entries of a matrix but one have succeeded. Neither the
// check nor the deployment may pass until the run is repeated.
func checkRestartedRunner(g *gitea) error {
	return errors.Join(checkRestart(g, "restart-during-build", false), checkRestart(g, "restart-before-build", true))
}

func checkRestart(g *gitea, name string, isBeforeBuild bool) error {
	mayEnd := filepath.Join(filepath.Dir(g.dir), name+"-may-end")
	w, repository := workflow{repository: name}, giteaUser+"/"+name
	if err := w.pushWorkflow(g, fmt.Sprintf(restartedJobs, mayEnd, isBeforeBuild)); err != nil {
		return err
	}
	for _, entry := range []string{"test (before)", "test (later)"} {
		if _, err := g.waitForJob(repository, entry); err != nil {
			return err
		}
	}
	if _, err := w.waitForLog(g, "stays 2"); err != nil {
		return err
	}
	if err := g.restartRunner(); err != nil {
		return err
	}
	// The three successes are the matrix entries. The runner wrongly reports the interrupted entry
	// as a success.
	cutOff := result{"failure failure success success success", []string{"Z A build did not run to its end"}, "lint passes"}
	if err := errors.Join(w.checkResult(g, cutOff), checkStatus(g, repository, "failure")); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if err := os.WriteFile(mayEnd, nil, 0o644); err != nil {
		return err
	}
	if err := g.submitForm("/"+repository+"/actions/runs/1/rerun", url.Values{}); err != nil {
		return err
	}
	repeated := result{strings.TrimSpace(strings.Repeat("success ", 5)), []string{"lint passes"}, "Z A build did not"}
	return errors.Join(w.checkResult(g, repeated), checkStatus(g, repository, "success"))
}

// checkStatus checks the status "weir" of the repository's main branch.
func checkStatus(g *gitea, repository, want string) error {
	var commit struct {
		Statuses []struct{ Context, Status string }
	}
	err := g.callAPI("GET", "/repos/"+repository+"/commits/main/status", nil, &commit)
	for _, status := range commit.Statuses {
		if status.Context == "weir" && status.Status == want {
			return nil
		}
	}
	return errors.Join(err, fmt.Errorf("the statuses are %v, want %s for weir", commit.Statuses, want))
}
