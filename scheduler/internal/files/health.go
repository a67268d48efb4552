package files

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
)

// maxListedJobs is the largest number of jobs that a warning about lost files names. The node's log
// lists all lost files.
const maxListedJobs = 30

// shortfall counts the bundles of artifacts and uploaded sources that this node lacks. Caches are
// not counted, because builds can recreate them. The maps are keyed by bundle id, and must not be
// changed after noteShortfall.
type shortfall struct {
	lacking int // missing bundles that another node has, or may have
	scarce  int // subset of lacking: fewer than a majority of the other nodes have them
	away    int // subset of lacking: only nodes that do not answer may have them
	silent  []string

	lost map[string]bool // bundles that no member has
	// awaited has the bundles that no running node can read now but that may come back, each with
	// the reason.
	awaited map[string]string
	// lostCaches has the caches with a piece that no member has, as after a restore onto new nodes.
	lostCaches  map[string]bool
	inBucket    int   // bundles that are in a bucket, if this node has no bucket configured
	behindBytes int64 // size of the missing pieces that other nodes have had for some seconds
	unevictable fsm.UnevictableUse
	// isSettled means that the node may become ready: every bundle that it lacks is safe on enough
	// other nodes, or waiting longer would not help.
	isSettled bool
	isStuck   bool // copying makes no progress
}

// countBundle counts a bundle that this node lacks. holders is the number of other nodes that have
// its rarest missing piece. A bundle that was already lost stays lost, even if some node has since
// stopped answering.
func (s *shortfall) countBundle(b *fsm.Bundle, holders, majority int, wasLost bool, whyAwaited string) {
	switch {
	case holders == 0 && (len(s.silent) == 0 || wasLost):
		s.lost[b.Id] = true
		if whyAwaited != "" {
			s.awaited[b.Id] = whyAwaited
		}
		return
	case holders == 0:
		s.away++
		s.awaited[b.Id] = describeAway(s.silent)
	case holders < majority:
		s.scarce++
	}
	s.lacking++
}

// explainReturn returns the reason why a bundle that no node has may still come back, or "" if
// there is none.
func explainReturn(st *fsm.State, b *fsm.Bundle, now int64) string {
	switch {
	case b.LeavesBucket:
		return "it is in a bucket, but the leader has no --files-bucket; " + sameBucketAdvice
	case st.MayBeBroughtBack(b):
		return "the cluster was restored from another one, whose files are not here yet; " +
			"ask an operator to copy them, as docs/operate/files.md says"
	case st.IsBeingUploaded(b, now) && !b.IsDonor(): // whoever renews a damaged donor sends its chunks in a new one
		return "the directory is being uploaded again"
	}
	return ""
}

func describeAway(nodes []string) string {
	return "no running node has it, and these nodes or their disks do not answer: " + strings.Join(nodes,
		", ") + "; ask an operator to start them"
}

// health holds the latest findings of the background checks of the disk and the bucket.
type health struct {
	mu         sync.Mutex
	disk       shortfall
	wasSettled bool // disk.isSettled has been true at least once since the node started
	bucket     bucketHealth
	// badObjects has, by bundle id, a piece whose object in the bucket was missing or damaged when
	// this node read it.
	badObjects map[string]pieceID
}

func (s *Service) noteShortfall(now shortfall) {
	s.logLosses(s.health.currentShortfall().lost, now.lost)
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	s.health.disk = now
	s.health.wasSettled = s.health.wasSettled || now.isSettled
}

func (h *health) currentShortfall() shortfall {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.disk
}

func (s *Service) logLosses(before, now map[string]bool) {
	for id := range now {
		if before[id] {
			continue
		}
		if b, ok := s.Store.Copy(nil).Bundle(id); ok {
			s.Logger.Warn("stored files are lost", "files", b.String(), "pool", b.Pool, "client", b.Client, "bundle", id)
		}
	}
}

// lostBundles returns the ids of the artifacts and sources that are lost, on the nodes or in the bucket.
func (s *Service) lostBundles() map[string]bool {
	lost := map[string]bool{}
	maps.Copy(lost, s.health.currentShortfall().lost)
	maps.Copy(lost, s.health.currentBucket().lost)
	for _, p := range s.health.listBadObjects() {
		lost[p.bundle.Id] = true
	}
	s.Store.View(func(st *fsm.State) {
		maps.DeleteFunc(lost, func(id string, _ bool) bool { _, known := st.Bundle(id); return !known })
	})
	return lost
}

// IsLost reports whether this node has found that a bundle is lost.
func (s *Service) IsLost(id string) bool {
	return s.health.currentShortfall().lost[id] || s.health.currentBucket().lost[id]
}

// Awaited returns the artifacts and sources that cannot be read now but may come back, as a map
// from bundle id to the reason. The caller must not change the map.
func (s *Service) Awaited() map[string]string { return s.health.currentShortfall().awaited }

func (s *Service) nodeStorage() (use fsm.StorageUse) {
	s.Store.View(func(st *fsm.State) { use = st.NodeStorage() })
	return use
}

// Incomplete returns why a newly started node is not ready yet, or "" if it is ready. Until it is
// ready, another node's disk may hold the only copy of some files.
func (s *Service) Incomplete() string {
	s.health.mu.Lock()
	scarce := s.health.disk.scarce
	wasSettled := s.health.wasSettled
	s.health.mu.Unlock()
	switch {
	case wasSettled, s.nodeStorage().Bundles == 0:
		return ""
	case scarce > 0:
		return fmt.Sprintf("copying artifacts and uploaded directories that too few other nodes have (%d left): "+
			"do not replace another node until this one is ready", scarce)
	}
	return "finding out which artifacts and uploaded directories this node lacks"
}

// Warnings returns what an operator should know about the stored files.
func (s *Service) Warnings() (all []string) {
	warn := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	f := s.health.currentShortfall()
	if err := s.disk.recentFailure(); err != nil {
		warn("this node cannot store files in %s (%v): make room, or repair the disk", s.Dir, err)
	} else if f.isStuck {
		warn("this node cannot copy some stored files from the other nodes: look at their logs")
	} else if f.behindBytes > 0 {
		warn("this node is still copying artifacts and uploaded directories (%s left): "+
			"ask 'weir raft may-stop' before you replace another node", bytesize.Rounded(f.behindBytes))
	}
	if f.away > 0 {
		warn("no running node has some artifacts or uploaded directories (%d): start %s", f.away, strings.Join(f.silent, ", "))
	}
	if lost := s.lostBundles(); len(lost) > 0 {
		warn("some artifacts or uploaded directories are lost (%d)%s: "+
			"docs/operate/files.md says how to bring back a copy; this warning ends when they expire",
			len(lost), describeLostJobs(s.Store.Copy(nil), lost))
	}
	if f.inBucket > 0 {
		warn("some artifacts or uploaded directories are in a bucket (%d), but this node has no --files-bucket: "+
			"name the bucket again, or wait until they expire", f.inBucket)
	}
	all = append(all, s.bucketWarnings()...)
	if text := s.budgetWarning(f.unevictable); text != "" {
		all = append(all, text)
	}
	return all
}

// describeLostJobs returns a phrase that lists the jobs whose artifacts are lost, and the
// unfinished jobs that need a lost bundle.
func describeLostJobs(st *fsm.State, lost map[string]bool) (text string) {
	var made, need []fsm.JobID
	for id := range lost {
		if b, ok := st.Bundle(id); ok && b.Kind == artifactsKind {
			made = append(made, fsm.JobID(b.Job))
		}
	}
	for j := range st.AllJobs() {
		if slices.ContainsFunc(j.Needs(), func(id string) bool { return lost[id] }) {
			need = append(need, j.ID)
		}
	}
	if len(made) > 0 {
		text += ", made by " + listJobs(made)
	}
	if len(need) > 0 {
		text += ", needed by " + listJobs(need)
	}
	return text
}

func listJobs(ids []fsm.JobID) string {
	slices.Sort(ids)
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(ids[:min(len(ids), maxListedJobs)]), "[]"), " ", ", ")
	switch {
	case len(ids) == 1:
		return "job " + list
	case len(ids) > maxListedJobs:
		return fmt.Sprintf("jobs %s and %d more (the node's log names all lost files)", list, len(ids)-maxListedJobs)
	}
	return "jobs " + list
}
