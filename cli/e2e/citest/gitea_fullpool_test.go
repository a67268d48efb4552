//go:build linux

package citest

import (
	"errors"
	"fmt"
	"strings"
)

// checkFullPool checks that the build of a push reports why it waits in a full pool. The build must
// get the first free slot, although the same client submitted a batch of jobs earlier.
func checkFullPool(g *gitea) (err error) {
	runWeir := func(args ...string) (string, error) {
		out, err := g.world.WeirCommand(g.world.Path("ci.cap"), args...).Output()
		if err != nil {
			return "", fmt.Errorf("weir %q: %w", args, err)
		}
		return strings.TrimSpace(string(out)), nil
	}
	var batch []string // two jobs run, and the others wait
	for range 6 {
		job, err := runWeir("submit", "--pool", pool, "--detach", "--", "sleep", "1000")
		if err != nil {
			return err
		}
		batch = append(batch, job)
	}
	defer func() {
		_, cancelErr := runWeir(append([]string{"job", "cancel"}, batch[1:]...)...)
		err = errors.Join(err, cancelErr)
	}()
	w := workflow{repository: "full-pool", file: "github.yml", edits: []string{"weir run ", "weir run --priority 10 "}}
	if err := w.pushRepository(g); err != nil {
		return err
	}
	if _, err := w.waitForLog(g, "::notice title=weir job "); err != nil {
		return err
	}
	if _, err := runWeir("job", "cancel", batch[0]); err != nil {
		return err
	}
	return w.checkResult(g, result{"skipped success", []string{"after 10s, job ", "2 of 2 slots in use", "tests default"}, "is waiting behind"})
}
