//go:build linux

package clustersim

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
)

// Files and logs are not in Raft. They survive the loss of any minority only if most voters have them.

// layoutDelay is how long a leader may still place logs by the former members.
const layoutDelay = 5 * time.Second

// findSteadyVoters returns the voters, or nil if they may have changed or lost their disks since a time.
func (w *world) findSteadyVoters(since time.Time) []raftnode.Member {
	w.noteMembers()
	if w.membersChanged.Add(layoutDelay).After(since) {
		return nil
	}
	return w.voters
}

// noteMembers notes a change of the voters, also if an election has undone one.
func (w *world) noteMembers() {
	for _, m := range w.claimants() {
		voters := slices.DeleteFunc(m.node().Members(), func(member raftnode.Member) bool { return !member.Voter })
		if !slices.EqualFunc(voters, w.voters, func(a, b raftnode.Member) bool { return a.ID == b.ID }) {
			if w.voters != nil {
				w.membersChanged = time.Now()
			}
			w.voters = voters
		}
	}
}

func (w *world) findMachine(name string) *machine {
	return w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.name == name })]
}

// checkCopies checks that most voters have each piece of a bundle whose upload began at a time.
func (l *clusterLevel) checkCopies(b *pb.Bundle, begun time.Time) {
	voters := l.w.findSteadyVoters(begun)
	if voters == nil {
		return
	}
	l.w.count("copies-checked")
	for number := range b.Manifest.Pieces {
		holders := slices.DeleteFunc(slices.Clone(voters), func(v raftnode.Member) bool { return !l.w.findMachine(v.Name).hasPiece(b, number) })
		if 2*len(holders) <= len(voters) && !l.mayBeEvicted(b) {
			l.w.report("too-few-copies", "piece %d of %v %s is only on [%s] of %s", number, b.Kind, b.Id, describeMembers(holders), describeMembers(voters))
		}
	}
}

// mayBeEvicted reports whether a source may be gone before its client hears that it is stored. It is then a donor,
// or another job has used it.
func (l *clusterLevel) mayBeEvicted(b *pb.Bundle) bool {
	return l.w.storageLimit > 0 && b.Kind == pb.BundleKind_BUNDLE_SOURCE && (b.Manifest.IndexPieces == 0 || b.UsedMs > b.CreatedMs)
}

func (m *machine) listPieceFiles(pattern string) []string {
	files, err := filepath.Glob(filepath.Join(m.dir, scheduler.FilesDir, "*", pattern))
	must(err)
	return files
}

func (m *machine) hasPiece(b *pb.Bundle, number int) bool {
	return slices.ContainsFunc(m.listPieceFiles(fmt.Sprintf("%s.%d", b.Id, number)), func(file string) bool {
		content, err := os.ReadFile(file)
		must(err)
		digest := sha256.Sum256(content)
		return bytes.Equal(digest[:], b.Manifest.Pieces[number].Sha256)
	})
}

// mayLoseFiles reports whether the loss of a machine's files would leave a copy of each on another voter. After
// several losses or forced changes of the members, that need not be so.
func (m *machine) mayLoseFiles() bool {
	return !slices.ContainsFunc(m.listPieceFiles("*.*"), func(file string) bool {
		return !slices.ContainsFunc(m.w.voters, func(v raftnode.Member) bool {
			return v.Name != m.name && m.w.findMachine(v.Name).listPieceFiles(filepath.Base(file)) != nil
		})
	})
}

// checkStoredResults checks that most voters have the log and the artifacts of a job that has just finished.
func (l *clusterLevel) checkStoredResults(state *fsm.State, stored *fsm.Job) {
	begun := time.UnixMilli(stored.Last().Started).Add(-maxTimeError)
	if artifacts, refusal := state.ArtifactsOf(stored.ID); refusal == nil {
		l.checkCopies(artifacts.Bundle, begun)
	}
	voters := l.w.findSteadyVoters(begun)
	holders := slices.DeleteFunc(slices.Clone(voters), func(v raftnode.Member) bool { return !slices.Contains(stored.Last().Log.Holders, string(v.ID)) })
	if voters != nil && 2*len(holders) <= len(voters) && stored.Last().Log.Bytes > 0 {
		l.w.report("too-few-log-copies", "the log of job %v is only on [%s] of %s", stored.ID, describeMembers(holders), describeMembers(voters))
	}
}

// readNewestArtifact checks that the last artifact can be read while a minority is broken.
func (l *clusterLevel) readNewestArtifact(sound []*machine) {
	jobs := l.listJobsWithArtifacts()
	if len(jobs) == 0 || l.w.mayAlterMembers || !canElect(sound) {
		return
	}
	j := jobs[len(jobs)-1]
	if l.w.findSteadyVoters(time.UnixMilli(j.request.Key.CreatedMs)) != nil {
		l.w.runBeside(func() { l.verifyArtifact(j.id, j.lastLease()) })
	}
}
