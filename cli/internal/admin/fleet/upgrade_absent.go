package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/pb"
)

// goneAfter is how long a worker must have been silent before an upgrade skips it without trying
// ssh. Each failed attempt with ssh may take a minute.
const goneAfter = 10 * time.Minute

// unverifiedFile lists the workers whose upgrade has begun but which have not been seen healthy
// since, each with its new version. The list is kept in the cluster directory, because a machine
// that the upgrade has made unreachable cannot be asked.
const unverifiedFile = "unproven-workers.json"

func workerKey(w *pb.Worker) string { return w.Pool + "/" + w.Name }

// readUnverified loads unverifiedFile into u.unverified. It skips workers that the cluster no longer
// lists.
func (u *upgrader) readUnverified() error {
	var noted map[string]string
	text, err := osfile.ReadSmall(u.dir.joinPath(unverifiedFile))
	if err == nil {
		err = json.Unmarshal(text, &noted)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read %s: %w\nIf all workers are healthy, delete that file", u.dir.joinPath(unverifiedFile), err)
	}
	u.unverified = map[string]string{}
	for _, w := range u.before.Workers {
		if version, ok := noted[workerKey(w)]; ok {
			u.unverified[workerKey(w)] = version
		}
	}
	return nil
}

// upgradeWorkingWorker upgrades a worker, and keeps it listed in unverifiedFile until it is healthy.
func (u *upgrader) upgradeWorkingWorker(ctx context.Context, v *memberService) error {
	if v.needsRestart() {
		if err := u.changeUnverified(func() { u.unverified[workerKey(v.worker)] = u.target.Version }); err != nil {
			return err
		}
	}
	if err := u.upgradeWorker(ctx, v); err != nil {
		return err
	}
	return u.changeUnverified(func() { delete(u.unverified, workerKey(v.worker)) })
}

func (u *upgrader) changeUnverified(change func()) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	change()
	file := u.dir.joinPath(unverifiedFile)
	if len(u.unverified) == 0 {
		if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	text, err := json.Marshal(u.unverified)
	if err != nil {
		return err
	}
	return osfile.ReplaceFile(file, text)
}

// checkNoneVanished returns an error if a worker has not come back from an earlier upgrade to this
// version, and ssh cannot reach it. The new weir may have taken the worker down.
func (u *upgrader) checkNoneVanished() error {
	var errs []error
	for _, w := range u.before.Workers {
		isWorking := w.Connected && w.State != statename.WorkerSilent && w.Why == ""
		if u.unverified[workerKey(w)] == u.target.Version && !isWorking && !u.hasFoundWorker(w) {
			errs = append(errs, fmt.Errorf("%s has not come back from its upgrade to %s, and ssh does not reach it\n"+
				"Repair it, or give its destination with --login. If it is gone for good, run `weir setup remove %s`",
				nameWorker(w), ui.Clean(u.target.Release()), ui.Clean(w.Name)))
		}
	}
	return errors.Join(errs...)
}

// findGoneWorkers returns the disconnected workers that the leader has not heard from for
// goneAfter, or ever. It excludes workers in unverifiedFile, because an upgrade may be why they are
// gone.
func (u *upgrader) findGoneWorkers() map[*pb.Worker]bool {
	gone := map[*pb.Worker]bool{}
	for _, w := range u.before.Workers {
		_, isUnverified := u.unverified[workerKey(w)]
		wasJustHeard := w.LastHeardMsAgo > 0 && w.LastHeardMsAgo < goneAfter.Milliseconds()
		if w.State == statename.WorkerDisconnected && !wasJustHeard && !isUnverified {
			gone[w] = true
		}
	}
	return gone
}

// leaveOutGoneWorkers records the long-disconnected workers as skipped, with one message for each
// pool. It omits workers that were found anyway, on a machine that weir logged in to for another
// reason.
func (u *upgrader) leaveOutGoneWorkers() {
	names := map[string][]string{} // worker names by pool
	for _, w := range u.before.Workers {
		if u.needsNoLogin[w] && !u.hasFoundWorker(w) {
			names[w.Pool] = append(names[w.Pool], w.Name)
		}
	}
	for _, pool := range slices.Sorted(maps.Keys(names)) {
		forget := ui.CommandLine([]string{"weir", "worker", "forget", pool, "--all", "--connect", u.dir.adminFile()})
		u.leaveOut(fmt.Errorf("%s of pool %s, long disconnected and not tried with ssh:\n%s\n"+
			"--login reaches one that still exists. To take them off the list, run\n`%s`",
			ui.Count(len(names[pool]), "worker", "workers"), ui.Clean(pool), ui.Clean(ui.AbbreviateNames(names[pool])), ui.Clean(forget)))
	}
}
