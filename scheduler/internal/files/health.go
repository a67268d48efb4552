package files

import (
	"fmt"
	"strings"
	"sync"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
)

// shortfall counts the artifacts and sources that this node lacks. Caches can be made again, and do not count.
type shortfall struct {
	lacking int // all that another node has, or may have
	scarce  int // of these: fewer than a majority of the other nodes have them
	away    int // of these: only silent nodes may have them
	lost    int // no member has them
	silent  []string

	neededBytes int64 // of all artifacts and sources
	isSettled   bool  // no other node's disk matters more because of what this node lacks, or waiting does not help
	isStuck     bool  // copying makes no progress
}

// countBundle adds a bundle whose rarest missing piece is on so many other nodes.
func (f *shortfall) countBundle(holders, majority int) {
	switch {
	case holders == 0 && len(f.silent) == 0:
		f.lost++
		return
	case holders == 0:
		f.away++
	case holders < majority:
		f.scarce++
	}
	f.lacking++
}

// health is what the background work has found last.
type health struct {
	mu         sync.Mutex
	disk       shortfall
	wasSettled bool // at some time since the node started
	bucket     bucketHealth
}

// bucketHealth is known only on the leader.
type bucketHealth struct {
	err  error
	lost int
}

func (s *Service) noteShortfall(now shortfall) {
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	if now.lost > s.health.disk.lost {
		s.Logger.Warn("no node has some artifacts or uploaded directories", "count", now.lost)
	}
	s.health.disk, s.health.wasSettled = now, s.health.wasSettled || now.isSettled
}

func (s *Service) noteBucketHealth(now bucketHealth) {
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	s.health.bucket = now
}

func (s *Service) currentHealth() (_ shortfall, _ bucketHealth, wasSettled bool) {
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	return s.health.disk, s.health.bucket, s.health.wasSettled
}

func (s *Service) nodeStorage() (use fsm.StorageUse) {
	s.Store.View(func(st *fsm.State) { use = st.NodeStorage() })
	return use
}

// Incomplete says why a node that has started is not ready yet, or returns "". Until it is, another
// node's disk may hold the only copy of some files.
func (s *Service) Incomplete() string {
	switch f, _, wasSettled := s.currentHealth(); {
	case wasSettled, s.nodeStorage().Bundles == 0:
		return ""
	case f.scarce > 0:
		return fmt.Sprintf("copying artifacts and uploaded directories that too few other nodes have (%d left): do not replace another node until this one is ready", f.scarce)
	}
	return "finding out which artifacts and uploaded directories this node lacks"
}

// Warnings returns what an operator should know about the stored files.
func (s *Service) Warnings() (all []string) {
	warn := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	f, bucket, _ := s.currentHealth()
	if err := s.disk.recentFailure(); err != nil {
		warn("this node cannot store files in %s (%v): make room, or repair the disk", s.Dir, err)
	} else if f.isStuck {
		warn("this node cannot copy some stored files from the other nodes: look at their logs")
	}
	if f.away > 0 {
		warn("no running node has some artifacts or uploaded directories (%d): start %s", f.away, strings.Join(f.silent, ", "))
	}
	if lost := f.lost + bucket.lost; lost > 0 {
		warn("some artifacts or uploaded directories are lost (%d): docs/operate/files.md says how to bring back a copy; this warning ends when they expire", lost)
	}
	if bucket.err != nil {
		warn("the bucket for files does not work (%v): check --files-bucket and the node's keys", bucket.err)
	}
	if f.neededBytes > 0 {
		if budget := s.budgetBytes(); budget > 0 && f.neededBytes > budget/10*9 {
			warn("artifacts and uploaded directories take %s of the budget of %s: raise --files-budget, or lower the pools' --keep-files-for",
				bytesize.Rounded(f.neededBytes), bytesize.Rounded(budget))
		}
	}
	return all
}
