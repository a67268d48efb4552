package buildlog

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// For a day after a restore, a node keeps the logs that the restored state does not know, so that
// the restore can be undone. Most stay where they are. Those whose key the restored state uses
// for another log are set aside: they get an attempt number that no attempt has, which contains
// their own and the epoch.
const (
	asideFlag        = 1 << 31
	asideAttemptBits = 20
	asideAttemptMask = 1<<asideAttemptBits - 1
)

func asideKey(k store.Key, epoch uint64) store.Key {
	return store.Key{Job: k.Job, Attempt: asideFlag | uint32(epoch)<<asideAttemptBits | k.Attempt&asideAttemptMask}
}

func isAside(k store.Key) bool { return k.Attempt&asideFlag != 0 }

// dropStrangers removes, once for each restore from a backup, the logs that are in the way of the
// restored state. Otherwise its attempts would seem to have them. A node that starts only notes that
// there was a restore: it may still have to apply the attempts that it has logs of.
func (s *Service) dropStrangers(complete bool) {
	s.restores.Lock()
	defer s.restores.Unlock()
	epoch, keep := uint64(0), false
	s.Store.View(func(st *fsm.State) { epoch, keep = st.Epoch(), st.KeepsDisplacedLogs() })
	known := s.epoch
	if s.epoch = epoch; epoch == known || !complete {
		return
	}
	strangers, sealed := s.findStrangers()
	if !keep {
		s.drop(strangers)
		return
	}
	for _, k := range strangers { // first, since these attempts are about to run again
		s.setAside(k, epoch)
	}
	for _, l := range sealed {
		if s.stat(l.key).Complete && !s.hasContent(l.key, l.log) {
			s.setAside(l.key, epoch)
		}
	}
	s.bringBackLogs()
}

// findStrangers returns the stored logs of known jobs whose attempts are unknown, and those for
// which the state has a digest.
func (s *Service) findStrangers() (strangers []store.Key, sealed []sealedLog) {
	for some := range slices.Chunk(s.storedKeys(false), scanPage) {
		s.Store.View(func(st *fsm.State) {
			for _, k := range some {
				j, err := st.Job(fsm.JobID(k.Job))
				if err != nil {
					continue
				}
				if a, known := j.Attempt(fsm.AttemptNo(k.Attempt)); !known {
					strangers = append(strangers, k)
				} else if a.Log != nil {
					sealed = append(sealed, sealedLog{key: k, log: a.Log})
				}
			}
		})
	}
	return strangers, sealed
}

func (s *Service) storedKeys(aside bool) (keys []store.Key) {
	for k := range s.Disk.Keys() {
		if isAside(k) == aside {
			keys = append(keys, k)
		}
	}
	return keys
}

// hasContent reports whether a stored log is the one that the state describes.
func (s *Service) hasContent(k store.Key, log *pb.LogInfo) bool {
	if info := s.stat(k); !info.Complete || info.Size != log.GetBytes() {
		return false
	}
	_, digest, err := s.Disk.Digest(k)
	return err != nil || bytes.Equal(digest[:], log.GetSha256()) // damage is for the repair to find
}

func (s *Service) setAside(k store.Key, epoch uint64) {
	if s.stat(k).Complete {
		if err := s.copyLog(k, asideKey(k, epoch)); err != nil {
			s.Logger.Warn("cannot keep a build log that the restore displaces", "job", k.Job, "attempt", k.Attempt, "error", err)
		}
	}
	s.drop([]store.Key{k})
}

// bringBackLogs returns to their places the logs that were set aside and that the state knows
// again. The caller holds s.restores.
func (s *Service) bringBackLogs() {
	for _, aside := range s.storedKeys(true) {
		k := store.Key{Job: aside.Job, Attempt: aside.Attempt & asideAttemptMask}
		var log *pb.LogInfo
		s.Store.View(func(st *fsm.State) {
			if j, err := st.Job(fsm.JobID(k.Job)); err == nil {
				if a, ok := j.Attempt(fsm.AttemptNo(k.Attempt)); ok {
					log = a.Log
				}
			}
		})
		if log == nil || log.Expired || !s.hasContent(aside, log) {
			continue
		}
		if !s.hasContent(k, log) {
			if err := s.copyLog(aside, k); err != nil {
				s.Logger.Warn("cannot bring back a build log; the next sweep tries again", "job", k.Job, "attempt", k.Attempt, "error", err)
				continue
			}
		}
		s.drop([]store.Key{aside})
	}
}

// copyLog replaces a log by a copy of a sealed one.
func (s *Service) copyLog(from, to store.Key) error {
	size, digest, err := s.Disk.Digest(from)
	if err != nil {
		return err
	}
	if err := s.Disk.Drop(to); err != nil {
		return err
	}
	buf := make([]byte, min(size, 256<<10))
	for at := int64(0); at < size; {
		n, err := s.Disk.ReadAt(from, buf, at)
		if err != nil && (n == 0 || !errors.Is(err, io.EOF)) {
			return err
		}
		if at, err = s.Disk.Append(to, at, buf[:n]); err != nil {
			return err
		}
	}
	return s.Disk.Complete(to, size, digest)
}
