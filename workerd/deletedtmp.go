package workerd

import (
	"errors"

	"github.com/weirbuild/weir/workerd/internal/process/systemd"
)

// Older systemd units give the worker PrivateTmp, and an upgrade keeps the units that weir setup has written. The
// worker's /tmp is then a directory in the machine's /tmp. Once a clean-up has deleted it, no job can start, and
// only a restart of the unit makes a new one.

// ErrTmpDeleted means that the worker has stopped so that systemd starts it again, with new temporary directories.
var ErrTmpDeleted = errors.New("a temporary directory of the unit's PrivateTmp was deleted, so the worker needs a restart")

// drainIfTmpDeleted makes the worker refuse jobs and exit after the running ones, if it has lost a temporary directory.
func (w *Worker) drainIfTmpDeleted() {
	if w.shutdown.isCaused(byDeletedTmp) {
		return
	}
	dir := systemd.FindDeletedTmp()
	if dir == "" {
		return
	}
	w.log.Error("takes no more jobs, and exits after the running ones: remove PrivateTmp from its unit to avoid this",
		"why", ErrTmpDeleted, "dir", dir)
	w.table.refuseNewGrants(ErrTmpDeleted.Error())
	w.shutdown.enterPhase(phaseDraining, byDeletedTmp)
	w.StatusChanged()
}

// needsUnitRestart reports whether the worker exits because of a deleted temporary directory. A worker that was also
// told to stop, or has run its one job, must not look as if it had failed.
func (w *Worker) needsUnitRestart() bool {
	return w.shutdown.isCaused(byDeletedTmp) && !w.shutdown.isCaused(byOperator|byRetirement)
}
