//go:build linux

package chaostest

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/spool"
)

// The ioctl request EXT4_IOC_SHUTDOWN, and its flag for shutting down without flushing data or the
// journal.
const (
	shutDownDisk = 0x8004587d
	withoutFlush = 2
)

// Control files. They verify that a simulated power cut loses unsynced data and keeps synced data.
const (
	syncedFile   = "control-synced"
	unsyncedFile = "control-unsynced"
)

var controlText = strings.Repeat("control\n", 1000)

// cacheScript runs first in a build with a cache. It checks that the files of earlier builds are
// intact, and replaces one of them.
const cacheScript = `mkdir -p kept
for file in kept/file*; do
	[ ! -e "$file" ] || [ "$(tail -n 1 "$file")" = 3000 ] || echo "$WEIR_JOB_ID $WEIR_ATTEMPT finds-damage" >>"$1/runs"
done
seq 3000 >kept/new && rm -f "kept/file$((WEIR_JOB_ID % 4))" && mv kept/new "kept/file$((WEIR_JOB_ID % 4))"
`

func addCache(req *pb.SubmitRequest) {
	command := req.Spec.GetCommand()
	command.Argv[2] = cacheScript + command.Argv[2]
	req.Spec.Caches = []string{"kept"}
}

// bootCommand is like hostCommand, but also gives the worker a boot id that changes after each
// power cut.
func (w *world) bootCommand(worker string) []string {
	if w.disks[worker] == nil {
		return hostCommand(worker)
	}
	if _, err := os.Stat(w.bootIDFile(worker)); errors.Is(err, fs.ErrNotExist) {
		w.Must(os.WriteFile(w.bootIDFile(worker), []byte(rand.Text()+"\n"), 0o644))
	}
	const script = `mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"`
	return append(hostCommand(worker), "unshare", "--mount", "sh", "-c", script, w.bootIDFile(worker))
}

func (w *world) bootIDFile(worker string) string {
	return filepath.Join(w.WorkerDir(worker), "boot-id")
}

// cutPower stops hosts at the same moment, drops what they have not synced, and starts them again.
func (s injection) cutPower(hosts ...string) {
	from := time.Now()
	// Without a commit of the ext4 journal, the newest file names are lost too. With a commit, such
	// as ext4 makes periodically, the names survive but the files are empty.
	commitsJournal := s.length.Milliseconds()%3 != 0
	for _, host := range hosts {
		s.Must(os.WriteFile(filepath.Join(s.disks[host].dir, unsyncedFile), []byte(controlText), 0o600))
	}
	// Kill the processes before their disks fail, so that no process can report a disk error.
	for _, host := range hosts {
		s.Must(s.findProcess(host).Signal(syscall.SIGKILL))
	}
	for _, host := range hosts {
		if commitsJournal {
			s.writeSyncedFile(s.disks[host])
		}
		s.Must(unix.IoctlSetPointerInt(int(s.disks[host].root.Fd()), shutDownDisk, withoutFlush))
	}
	for _, host := range hosts {
		s.waitFor(func() error { return killHost(host) })
		s.exitCode(s.findProcess(host))
		s.remountDisk(s.disks[host])
		s.checkControl(s.disks[host], commitsJournal)
	}
	for _, host := range hosts {
		if i := slices.Index(nodes, host); i >= 0 {
			s.startNode(s.Nodes[i])
			continue
		}
		s.Must(os.Remove(s.bootIDFile(host)))
		s.startWorker(host)
		s.deaths = append(s.deaths, death{worker: host, from: from, to: time.Now(), powerCut: true})
	}
	s.waitUntilBack(hosts)
	if len(hosts) > 1 {
		s.blackouts = append(s.blackouts, blackout{from, time.Now()})
	}
	s.holdFault() // so that the next cut finds builds running
}

// blackout is a period in which a fault has left the cluster without a majority that can commit.
type blackout struct{ from, to time.Time }

// isStoppedByBlackout reports whether a worker had to kill an attempt with a concurrency key
// because a blackout took too long, as happens on a busy machine. Half of the renewal timeout is
// enough, because the last renewal may be some seconds older than the blackout.
func (w *world) isStoppedByBlackout(a *pb.Attempt) bool {
	timeout, ended := time.Duration(a.LeashMs)*time.Millisecond, time.UnixMilli(a.EndedMs)
	return timeout > 0 && strings.Contains(a.Outcome.GetMessage(), "lost contact with the cluster") && slices.ContainsFunc(w.blackouts, func(b blackout) bool {
		return b.to.Sub(b.from) > timeout/2 && ended.After(b.from) && time.UnixMilli(a.StartedMs).Before(b.to)
	})
}

// waitUntilBack is like waitUntilHealthy, but fails at once if the process of one of the hosts has
// exited.
func (w *world) waitUntilBack(hosts []string) {
	w.waitFor(func() error {
		for _, host := range hosts {
			select {
			case <-w.findProcess(host).Done():
				w.t.Fatalf("%s has not come back from a power cut: see %s", host, w.findProcess(host).Log)
			default:
			}
		}
		return w.checkHealth()
	})
}

func (w *world) findProcess(host string) *local.Process {
	if i := slices.Index(nodes, host); i >= 0 {
		return w.Nodes[i].Process
	}
	return w.workers[host]
}

// killHost kills the processes in a host's network namespace. It returns an error if there were any.
func killHost(host string) error {
	network, err := os.Stat("/run/netns/" + host)
	if err != nil {
		return err
	}
	entries, err := os.ReadDir("/proc")
	for _, e := range entries {
		pid, _ := strconv.Atoi(e.Name()) // 0 if the entry is not a process
		if own, statErr := os.Stat(fmt.Sprintf("/proc/%d/ns/net", pid)); statErr == nil && os.SameFile(own, network) {
			_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have ended
			err = fmt.Errorf("process %d of %s is still there", pid, host)
		}
	}
	return err
}

// remountDisk mounts a disk again, once the kernel has forgotten all that it had cached.
func (w *world) remountDisk(d *disk) {
	d.unmount()
	w.waitFor(func() error {
		devices, err := commandOutput("losetup", "--associated", d.image)
		if devices != "" {
			return fmt.Errorf("the disk is still in use: %s", devices)
		}
		return err
	})
	w.mountDisk(d)
}

func (w *world) writeSyncedFile(d *disk) {
	file, err := os.Create(filepath.Join(d.dir, syncedFile))
	w.Must(err)
	_, err = file.WriteString(controlText)
	w.Must(errors.Join(err, file.Sync(), file.Close()))
}

// checkControl checks which control files survived a power cut, and removes them.
func (w *world) checkControl(d *disk, hasSyncedFile bool) {
	isWhole := func(name string) bool {
		text, _ := os.ReadFile(filepath.Join(d.dir, name)) // the file may be missing
		w.Must(os.RemoveAll(filepath.Join(d.dir, name)))
		return string(text) == controlText
	}
	w.powerCuts++
	if !isWhole(unsyncedFile) {
		w.lossyCuts++
	}
	if !isWhole(syncedFile) && hasSyncedFile {
		w.fail("the power cut of %s has lost a synced file, so it proves nothing about weir", d.dir)
	}
}

// checkCutsWereLossy fails the test unless at least half of the power cuts lost an unsynced file. A
// few cuts lose nothing, because they come just after a sync of the whole disk.
func (w *world) checkCutsWereLossy() {
	if 2*w.lossyCuts < w.powerCuts {
		w.fail("only %d of %d power cuts have lost an unsynced file, so they prove little about weir", w.lossyCuts, w.powerCuts)
	}
}

// isLogCutByPower reports whether a power cut explains a truncated log. The log must be a prefix of
// the expected log followed by the notice of a worker crash, and the worker must really have lost
// power before the log was complete.
func (w *world) isLogCutByPower(log string, job uint64, a *pb.Attempt) bool {
	// The result follows the notice if the worker had stored the command's exit, but not yet finished the log.
	log = strings.TrimSuffix(log, "Job succeeded\n")
	start, hasNotice := strings.CutSuffix(log, spool.DamageNotice)
	wholeLines := linesAboutFiles.ReplaceAllString(start[:strings.LastIndex(start, "\n")+1], "")
	isStart := strings.HasPrefix(expectedLog(job, a.Worker), strings.TrimRight(wholeLines, "\n")) && !strings.Contains(start, "\x00")
	return hasNotice && isStart && slices.ContainsFunc(w.deaths, func(d death) bool {
		d.from = d.from.Add(-spool.SyncInterval)
		return d.powerCut && d.overlapsAttempt(a)
	})
}
