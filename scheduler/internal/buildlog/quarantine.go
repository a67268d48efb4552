package buildlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// For a day after a restore, a node keeps the logs that the restored state does not know, so that
// the restore can be undone. Most of these logs keep their keys. A log whose key the restored state
// uses for another log is "quarantined": it is moved to a key with a special attempt number, which
// consists of quarantineFlag, the epoch and the original attempt number.
const (
	quarantineFlag        = 1 << 31
	quarantineAttemptBits = 20
	quarantineAttemptMask = 1<<quarantineAttemptBits - 1
)

const quarantineSyncTimeout = time.Minute

// strandedError is a node's LogStatus error for a log that it has quarantined and cannot move back
// yet. It tells the leader that the log is not lost.
const strandedError = "the log is still set aside"

func quarantineKey(k store.Key, epoch uint64) store.Key {
	return store.Key{Job: k.Job, Attempt: quarantineFlag | uint32(epoch)<<quarantineAttemptBits | k.Attempt&quarantineAttemptMask}
}

func isQuarantined(k store.Key) bool { return k.Attempt&quarantineFlag != 0 }

// IsKeptForUndo reports whether a log is kept only so that a recent restore can be undone. This is
// true of logs that were quarantined, and of logs whose job the state reports as expired. No later
// attempt can get such a log's key.
func IsKeptForUndo(st *fsm.State, k store.Key) bool {
	_, err := st.Job(fsm.JobID(k.Job))
	refusal, isUnknown := errors.AsType[*fsm.Refusal](err)
	isOfExpiredJob := isUnknown && refusal.Kind == fsm.Expired
	return st.KeepsDisplacedLogs() && (isQuarantined(k) || isOfExpiredJob)
}

// dropForeignLogs runs once after each restore from a backup. It removes or quarantines the stored
// logs whose keys the restored state needs, which would otherwise be mistaken for the logs of the
// restored state's attempts. If complete is false, it only records the epoch: a starting node may
// not have applied the attempts of its stored logs yet.
func (s *Service) dropForeignLogs(complete bool) {
	s.restores.Lock()
	defer s.restores.Unlock()
	epoch, keep := s.restoreState()
	known := s.epoch
	s.epoch = epoch
	if epoch == known || !complete {
		return
	}
	s.guard.guarded.replace(nil) // This restore may have undone the restore that orphaned the guarded logs.
	unknownAttemptLogs, completeLogs := s.findForeignLogs()
	if !keep {
		s.dropLogs(unknownAttemptLogs)
		return
	}
	s.dropLogs(slices.DeleteFunc(slices.Clone(unknownAttemptLogs), func(k store.Key) bool { return s.statLog(k).Complete }))
	s.quarantineLogs(s.findOrphaned(unknownAttemptLogs, completeLogs), epoch)
	s.bringBackLogs()
}

// findOrphaned filters the results of findForeignLogs down to the complete stored logs that the
// state does not know, or records with other content.
func (s *Service) findOrphaned(unknownAttemptLogs []store.Key, completeLogs []completeLog) []store.Key {
	for _, l := range completeLogs {
		if !s.hasContent(l.key, l.log) {
			unknownAttemptLogs = append(unknownAttemptLogs, l.key)
		}
	}
	return slices.DeleteFunc(unknownAttemptLogs, func(k store.Key) bool { return !s.statLog(k).Complete })
}

// findForeignLogs returns two lists of stored logs. unknownAttemptLogs belong to known jobs but to unknown
// attempts. completeLogs are the logs for which the state has a digest.
func (s *Service) findForeignLogs() (unknownAttemptLogs []store.Key, completeLogs []completeLog) {
	for some := range slices.Chunk(s.storedKeys(false), scanPage) {
		s.Store.View(func(st *fsm.State) {
			for _, k := range some {
				j, err := st.Job(fsm.JobID(k.Job))
				if err != nil {
					continue
				}
				if a, known := j.Attempt(fsm.AttemptNo(k.Attempt)); !known {
					unknownAttemptLogs = append(unknownAttemptLogs, k)
				} else if a.Log != nil {
					completeLogs = append(completeLogs, completeLog{key: k, log: a.Log})
				}
			}
		})
	}
	return unknownAttemptLogs, completeLogs
}

func (s *Service) storedKeys(quarantined bool) (keys []store.Key) {
	for k := range s.Disk.Keys() {
		if isQuarantined(k) == quarantined {
			keys = append(keys, k)
		}
	}
	return keys
}

// hasContent reports whether a stored log is complete and has the size and digest that the state
// records.
func (s *Service) hasContent(k store.Key, log *pb.LogInfo) bool {
	if info := s.statLog(k); !info.Complete || info.Size != log.GetBytes() {
		return false
	}
	_, digest, err := s.Disk.Digest(k)
	// Treat an unreadable log as a match. The repair loop handles damage.
	return err != nil || bytes.Equal(digest[:], log.GetSha256())
}

// quarantineLogs moves complete logs to their quarantine keys, together with the logs that are already
// guarded. A log that cannot be moved stays where it is, and remains guarded (see guardedStore).
// The caller holds s.restores.
func (s *Service) quarantineLogs(keys []store.Key, epoch uint64) {
	keys = append(keys, s.guard.guarded.list()...)
	for len(keys) > 0 {
		s.guard.guarded.replace(keys)
		moved, err := s.moveToQuarantine(keys[:min(len(keys), max(refillLogs, len(keys)/10))], epoch)
		keys = keys[moved:]
		if err != nil {
			s.Logger.Warn("cannot move the build logs that a restore displaces; keeping them and trying again", "logs", len(keys), "error", err)
			break
		}
	}
	s.guard.guarded.replace(keys)
}

// moveToQuarantine moves logs in order and returns how many it moved. It drops a log only once its copy is on disk.
func (s *Service) moveToQuarantine(keys []store.Key, epoch uint64) (moved int, err error) {
	disk := s.guard.Store
	for _, k := range keys {
		if err = copyLog(disk, k, quarantineKey(k, epoch)); isLogMissing(err) {
			s.Logger.Warn("a build log that the restore displaces is damaged or gone", "job", k.Job, "attempt", k.Attempt, "error", err)
		} else if err != nil {
			break
		}
		moved++
		err = nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), quarantineSyncTimeout)
	defer cancel()
	if err := disk.Sync(ctx); err != nil {
		return 0, err
	}
	if err := disk.Drop(keys[:moved]...); err != nil {
		return 0, err
	}
	return moved, err
}

// discardLog frees a key for another log. After a restart, a complete log under that key may have
// been orphaned by a restore, so it is quarantined instead of dropped while the restore can be
// undone.
func (s *Service) discardLog(k store.Key) error {
	if !s.statLog(k).Complete {
		return s.Disk.Drop(k)
	}
	s.restores.Lock()
	defer s.restores.Unlock()
	if epoch, keep := s.restoreState(); keep && s.statLog(k).Complete && !s.statLog(quarantineKey(k, epoch)).Complete {
		s.quarantineLogs([]store.Key{k}, epoch)
		return nil
	}
	return s.Disk.Drop(k)
}

// restoreState returns the state's epoch, and whether its last restore can still be undone.
func (s *Service) restoreState() (epoch uint64, keep bool) {
	s.Store.View(func(st *fsm.State) {
		epoch = st.Epoch()
		keep = st.KeepsDisplacedLogs()
	})
	return epoch, keep
}

// finishRestores retries moving the logs that a restore orphaned but could not move, including a
// restore from before this node started. It backs off between tries, because each try may fill the
// disk.
func (s *Service) finishRestores(ctx context.Context) error {
	if err := s.awaitCatchUp(ctx); err != nil {
		return err
	}
	s.restores.Lock()
	if epoch, keep := s.restoreState(); keep {
		left := slices.DeleteFunc(s.findOrphaned(s.findForeignLogs()), func(k store.Key) bool {
			return s.statLog(quarantineKey(k, epoch)).Complete
		})
		s.quarantineLogs(left, epoch)
		s.bringBackLogs()
	}
	s.restores.Unlock()
	for wait := s.intervals.repair; ; {
		if err := retry.Sleep(ctx, wait); err != nil {
			return err
		}
		if s.Unmoved() == "" {
			wait = s.intervals.repair
			continue
		}
		s.retryMoves()
		wait = min(2*wait, s.intervals.sweep)
	}
}

func (s *Service) retryMoves() {
	s.dropForeignLogs(true)
	s.restores.Lock()
	defer s.restores.Unlock()
	if epoch, keep := s.restoreState(); keep {
		s.quarantineLogs(nil, epoch)
	} else if s.guard.Store.Drop(s.guard.guarded.list()...) == nil { // If the drop fails, the next try repeats it.
		s.guard.guarded.replace(nil)
	}
	s.bringBackLogs()
}

// Unmoved returns a warning about logs that a restore has to move and cannot, or "".
func (s *Service) Unmoved() string {
	if n := len(s.guard.guarded.load()) + len(s.stranded.load()); n > 0 {
		return fmt.Sprintf("it has not been able to move some build logs (%d) after a restore; they are kept, "+
			"but the logs that belong in their place must wait: make room on its disk", n)
	}
	return ""
}

// bringBackLogs moves logs that were quarantined back to their original keys, if the state knows them
// again. The caller holds s.restores.
func (s *Service) bringBackLogs() {
	var stranded []store.Key
	for _, quarantined := range s.storedKeys(true) {
		k := store.Key{Job: quarantined.Job, Attempt: quarantined.Attempt & quarantineAttemptMask}
		var log *pb.LogInfo
		s.Store.View(func(st *fsm.State) {
			if j, err := st.Job(fsm.JobID(k.Job)); err == nil {
				if a, ok := j.Attempt(fsm.AttemptNo(k.Attempt)); ok {
					log = a.Log
				}
			}
		})
		if log == nil || log.Expired || !s.hasContent(quarantined, log) {
			continue
		}
		if !s.hasContent(k, log) {
			if err := copyLog(s.Disk, quarantined, k); err != nil {
				s.Logger.Warn("cannot bring back a build log; trying again", "job", k.Job, "attempt", k.Attempt, "error", err)
				if !isLogMissing(err) {
					stranded = append(stranded, k)
				}
				continue
			}
		}
		s.dropLogs([]store.Key{quarantined})
	}
	s.stranded.replace(stranded)
}

// copyLog replaces the log to with a copy of the complete log from. A failed copy is dropped, to
// free its space.
func copyLog(disk store.Store, from, to store.Key) (err error) {
	size, digest, err := disk.Digest(from)
	if err != nil {
		return err
	}
	if err := disk.Drop(to); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = disk.Drop(to) // if this fails, the next try drops it
		}
	}()
	buf := make([]byte, min(size, 256<<10))
	for at := int64(0); at < size; {
		n, err := disk.ReadAt(from, buf, at)
		if err != nil && (n == 0 || !errors.Is(err, io.EOF)) {
			return err
		}
		if at, err = disk.Append(to, at, buf[:n]); err != nil {
			return err
		}
	}
	return disk.Complete(to, size, digest)
}
