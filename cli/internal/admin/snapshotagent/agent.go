package snapshotagent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/statustext"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
)

// Store holds snapshot files.
type Store interface {
	// List returns the names of the files in the store.
	List(ctx context.Context) ([]string, error)
	// Put stores a file of the given size. It returns ErrExists if the name is taken.
	Put(ctx context.Context, name string, file io.ReadSeeker, size int64) error
	Remove(ctx context.Context, name string) error
	// Location returns the path or URL of the named file.
	Location(name string) string
}

// ErrExists means that the store already has a file with that name.
var ErrExists = errors.New("there is a file with that name")

// Cluster is the part of the cluster's API that the agent uses.
type Cluster interface {
	ID(ctx context.Context) (string, error)
	Save(ctx context.Context, w io.Writer) (*pb.SnapshotFile, error)
	RecordBackup(ctx context.Context, b *pb.Backup) error
	// ReportHealth tells the cluster whether this agent fails.
	ReportHealth(ctx context.Context, isFailing bool) error
}

// Agent stores a snapshot in each interval.
type Agent struct {
	Interval time.Duration
	Keep     int // how many snapshots to keep
	Store    Store
	Cluster  Cluster
	Log      hclog.Logger
	Metrics  *Metrics
	Requests <-chan os.Signal // each signal asks for an extra snapshot at once

	// the package's ReadNodeSpace, unless a test replaces it
	ReadNodeSpace func(dir string) (free int64, isNodeDisk bool)

	active bool       // this agent stored the last snapshot
	sent   *pb.Backup // the last snapshot that the agent tried to store; nil once the store is known to have it

	hasResult chan struct{} // wakes keepReportingHealth

	mu        sync.Mutex
	lastError string
}

// Run stores snapshots until ctx ends. It returns an error if the cluster denies permission for the
// first snapshot.
// Each interval has one file name, made from its start time: its slot. All agents of a cluster try to store
// that file. The active agent tries at the start of the interval. An agent that finds the file already there
// stands by: in the next interval it looks only after retryDelay, and takes over if the file is missing.
func (a *Agent) Run(ctx context.Context) error {
	a.hasResult = make(chan struct{}, 1)
	var reporting sync.WaitGroup
	defer reporting.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reporting.Go(func() { a.keepReportingHealth(ctx) })
	a.active = true // until another agent stores a snapshot first
	isRequested := false
	for first := true; ; first = false {
		slot := time.Now().UTC().Truncate(a.Interval)
		next := slot.Add(a.Interval)
		var err error
		if isRequested {
			err = a.storeRequestedSnapshot(ctx)
			isRequested = err != nil
		} else {
			err = a.ensureSnapshot(ctx, slot)
		}
		if ctx.Err() != nil {
			return nil
		}
		if first && status.Code(err) == codes.PermissionDenied {
			return err
		}
		if !errors.Is(err, errStalled) { // a stall is recorded as soon as it happens
			a.recordResult(err)
		}
		switch {
		case err != nil:
			a.Log.Error(statustext.SnapshotFailed+"; trying again", "error", err)
			next = time.Now().Add(a.retryDelay())
		case !a.active:
			next = next.Add(a.retryDelay())
		}
		timer := time.NewTimer(time.Until(next))
		select {
		case <-timer.C:
		case <-a.Requests:
			timer.Stop()
			isRequested = true
		case <-ctx.Done():
			timer.Stop()
			return nil
		}
	}
}

// storeRequestedSnapshot stores an extra snapshot on request. It names the file after the next
// second, so that an existing snapshot cannot be mistaken for the requested one.
func (a *Agent) storeRequestedSnapshot(ctx context.Context) error {
	err := a.ensureSnapshot(ctx, time.Now().UTC().Truncate(time.Second).Add(time.Second))
	if err == nil {
		a.Log.Info("stored a snapshot as requested") // weir setup reclaim waits for these words
	}
	return err
}

// retryDelay is how long an agent waits before it retries, or before it takes over from an agent
// that has missed a snapshot.
func (a *Agent) retryDelay() time.Duration { return min(a.Interval/10, time.Minute) }

func (a *Agent) recordResult(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastError = ""
	if err != nil {
		a.lastError = err.Error()
		a.Metrics.failures.Inc()
	}
	syncs.Wake(a.hasResult)
}

// LastError returns the reason why the latest snapshot was not stored, or "".
func (a *Agent) LastError() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lastError
}

// callWithTimeout makes a call to the cluster or the store, with a deadline.
func (a *Agent) callWithTimeout(ctx context.Context, what string, f func(ctx context.Context, extend func()) error) error {
	report := func(stall error) { a.recordResult(fmt.Errorf("%s: %w", what, stall)) }
	if err := callWithDeadline(ctx, min(a.Interval/2, stallTimeout), report, f); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// ensureSnapshot stores a snapshot for the interval that starts at slot, unless one exists.
func (a *Agent) ensureSnapshot(ctx context.Context, slot time.Time) error {
	var cluster string
	var files []string
	err := a.callWithTimeout(ctx, "ask for the cluster's id", func(ctx context.Context, _ func()) (err error) {
		cluster, err = a.Cluster.ID(ctx)
		return err
	})
	if err != nil {
		if lack := a.makeRoomWithoutCluster(ctx, slot); lack != nil {
			return fmt.Errorf("%w; %w", err, lack)
		}
		return err
	}
	err = a.callWithTimeout(ctx, "list snapshots in "+a.Store.Location(""), func(ctx context.Context, _ func()) (err error) {
		files, err = a.Store.List(ctx)
		return err
	})
	if err != nil {
		return err
	}
	snapshots := seriesOf(cluster)
	name := snapshots.fileName(slot)
	older, later := snapshots.splitAt(files, name)
	if !slices.Contains(files, name) {
		a.removeOldFiles(ctx, snapshots.listUnfinished(files, name))
		err = a.storeSnapshot(ctx, name, older)
	} else if a.sent.GetTo() != a.Store.Location(name) {
		// Another agent stored the file. If this agent had sent it, only the answer was lost.
		err = ErrExists
	}
	// surplus is the snapshots beyond Keep. The new snapshot counts as one of those that are kept.
	surplus := older[:max(0, len(older)+1-a.Keep)]
	switch {
	case errors.Is(err, ErrExists):
		a.sent = nil
		a.enterStandby(slot, name)
		return nil
	case errors.Is(err, syscall.ENOSPC) && a.Keep > 1: // free some space, so that the next try may succeed
		a.removeOldFiles(ctx, surplus)
		return err
	case err != nil:
		return err
	}
	a.announceStored(ctx, slot)
	if len(later) > 0 {
		a.Log.Warn("some snapshots are named after a time in the future, and are kept: check the agents' clocks",
			"snapshots", len(later), "first", a.Store.Location(later[0]))
	}
	a.removeOldFiles(ctx, surplus)
	return nil
}

// announceStored reports a successful upload to the log, the metrics and the cluster.
func (a *Agent) announceStored(ctx context.Context, slot time.Time) {
	b := a.sent
	a.active = true
	a.sent = nil
	a.Metrics.recordStored(slot)
	a.Metrics.bytes.Set(float64(b.Bytes))
	a.Log.Info("stored a snapshot", "snapshot", b.To, "index", b.Index, "bytes", b.Bytes)
	recordBackup := func(ctx context.Context, _ func()) error { return a.Cluster.RecordBackup(ctx, b) }
	if err := a.callWithTimeout(ctx, "tell the cluster", recordBackup); err != nil {
		a.Log.Warn("the snapshot is stored, but weir status will not show it", "error", err)
	}
}

func (a *Agent) enterStandby(slot time.Time, name string) {
	if a.active || a.LastError() != "" {
		a.Log.Info("another agent stored the snapshot; "+statustext.StandingBy, "snapshot", a.Store.Location(name))
	}
	a.active = false
	a.Metrics.recordStandby(slot)
}

// storeSnapshot saves the cluster's state to a temporary file and then copies that file to the
// store.
func (a *Agent) storeSnapshot(ctx context.Context, name string, older []string) error {
	if err := a.makeRoom(ctx, older, 0); err != nil {
		return err
	}
	f, err := os.CreateTemp("", name+".*")
	if err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	// Unlink the file now, so that a crash leaves nothing behind. Windows cannot remove an open
	// file, so remove it afterwards there.
	if os.Remove(f.Name()) != nil {
		defer func() { _ = os.Remove(f.Name()) }()
	}
	defer f.Close()
	var header *pb.SnapshotFile
	err = a.callWithTimeout(ctx, "save snapshot", func(ctx context.Context, extend func()) (err error) {
		header, err = a.Cluster.Save(ctx, watchedWriter{reserveCheckingWriter{f, os.TempDir(), a.ReadNodeSpace}, extend})
		return err
	})
	if err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekCurrent)
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	if err := a.makeRoom(ctx, older, size); err != nil {
		return err
	}
	a.sent = &pb.Backup{
		SavedMs: header.SavedMs,
		Index:   header.Index,
		Bytes:   size,
		To:      a.Store.Location(name),
		EveryMs: a.Interval.Milliseconds(),
	}
	return a.callWithTimeout(ctx, "store snapshot "+a.sent.To, func(ctx context.Context, extend func()) error {
		return a.Store.Put(ctx, name, watchedFile{f, extend}, size)
	})
}

// removeOldFiles removes files from the store. It logs a failure instead of returning it, because
// the new snapshot does not depend on the removal.
func (a *Agent) removeOldFiles(ctx context.Context, names []string) {
	for _, name := range names {
		if err := a.removeFile(ctx, name); err != nil {
			a.Metrics.failures.Inc()
			a.Log.Warn("old snapshots are piling up", "error", err)
			return
		}
		a.Log.Info("removed an old snapshot", "snapshot", a.Store.Location(name))
	}
}

func (a *Agent) removeFile(ctx context.Context, name string) error {
	return a.callWithTimeout(ctx, "remove old snapshot "+a.Store.Location(name), func(ctx context.Context, _ func()) error {
		return a.Store.Remove(ctx, name)
	})
}

// series is the name prefix shared by all snapshots of a cluster.
type series string

const slotTimeLayout = "20060102T150405Z"

// Suffix ends the names of snapshot files.
const Suffix = ".snap"

// seriesOf derives the prefix from the start of the cluster's id, which is random.
func seriesOf(cluster string) series { return series("weir-" + cluster[:min(8, len(cluster))] + "-") }

func (s series) fileName(slot time.Time) string {
	return string(s) + slot.Format(slotTimeLayout) + Suffix
}

// includesFile reports whether name is the file name of a snapshot in this series.
func (s series) includesFile(name string) bool {
	rest, ours := strings.CutPrefix(name, string(s))
	slot, whole := strings.CutSuffix(rest, Suffix)
	_, err := time.Parse(slotTimeLayout, slot)
	return ours && whole && err == nil
}

// splitAt divides the series' files into those older and those later than name. Later files come
// from a wrong clock, on this agent or another. They are neither removed nor counted.
func (s series) splitAt(files []string, name string) (older, later []string) {
	files = slices.DeleteFunc(slices.Clone(files), func(file string) bool { return !s.includesFile(file) || file == name })
	slices.Sort(files) // the names sort by time
	at, _ := slices.BinarySearch(files, name)
	return files[:at], files[at:]
}

// listUnfinished returns the temporary files (.NAME.NUMBER) that a crash has left behind, for
// snapshots older than name.
func (s series) listUnfinished(files []string, name string) (unfinished []string) {
	for _, file := range files {
		rest, isHidden := strings.CutPrefix(file, ".")
		snapshot, hasNumber := strings.CutSuffix(strings.TrimRight(rest, "0123456789"), ".")
		isTemporary := isHidden && hasNumber
		if isTemporary && s.includesFile(snapshot) && snapshot < name {
			unfinished = append(unfinished, file)
		}
	}
	return unfinished
}
