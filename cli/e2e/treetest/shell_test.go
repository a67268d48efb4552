//go:build linux

package treetest

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/liveedit"
	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// TestShellHistories runs random weir shell sessions, whose changes come back at each prompt. Each
// line must see the user's sources, and afterwards the user must have the shell's sources, except
// for files that weir warned about.
func TestShellHistories(t *testing.T) {
	t.Parallel()
	for i := range testenv.Shrink(t, *histories/2, 1) {
		seed := *firstSeed + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, seed)
			for range testenv.Shrink(t, *commands/15, 1) {
				h.playShell(seed%2 == 0)
			}
			t.Log(h.counts)
		})
	}
}

// shell is one run of weir shell.
type shell struct {
	*history
	*command
	follower  *liveedit.Follower
	toClient  io.Writer
	wroteBack chan *writeback.Applied

	shared    files           // the last version of each source that both sides have had
	excused   files           // the user's version of the names whose change a write-back has skipped
	isWarned  map[string]bool // names that weir warned about at the last Enter
	wasWarned map[string]bool // names that weir has ever warned about
}

func (h *history) playShell(polls bool) {
	h.job++
	h.noteStep("weir shell")
	s := &shell{history: h, command: &command{followsEdits: true}, wroteBack: make(chan *writeback.Applied, 1), shared: files{}, excused: files{}}
	said := h.beginCommand(s.command)
	found := h.readFiles(h.workspace.Checkout())
	for name, n := range h.user.selectSources(h.isTracked) {
		if !found[name].hasSameContent(n) && !said.mention("keeps a command's version") {
			h.failf("the shell finds %s as %s, and locally as %s", name, describeNode(found[name]), describeNode(n))
		}
	}
	for _, name := range slices.Concat(found.listNames(), h.user.listNames()) {
		// The file differs because git ignores it, or for a reason that weir gave in an earlier
		// shell.
		if !found[name].hasSameContent(h.user[name]) {
			s.excused[name] = h.user[name]
		}
	}
	options := liveedit.FollowOptions{
		Polls: polls, WarnsAtEachLine: true, Job: h.job,
		WroteBack:  func(applied *writeback.Applied) { s.wroteBack <- applied },
		PromptNote: func(line string) { h.t.Errorf("weir: %s", line) },
	}
	var stop func()
	s.isWarned, s.wasWarned = map[string]bool{}, map[string]bool{}
	s.follower, s.toClient, stop = h.followEdits(s.result, options, func(name string) { s.isWarned[name], s.wasWarned[name] = true, true })
	for range 15 {
		s.playLine()
	}
	stop()
	s.checkExit()
}

func (s *shell) playLine() {
	for range s.random.IntN(3) {
		s.playUsersStep()
	}
	s.pressEnter()
	s.actor = "    shell: "
	e := &editor{history: s.history, top: s.workspace.Checkout(), files: s.readFiles(s.workspace.Checkout()), isCommand: true, sent: s.shared}
	for range s.random.IntN(3) {
		e.playCommandsStep()
	}
	s.actor = ""
	if s.random.IntN(3) == 0 {
		s.noteStep("while the line runs:")
		s.playUsersStep()
		s.deliverWithConsent(s.follower)
		s.noteShared()
	}
	s.returnToPrompt()
}

// pressEnter delivers the user's edits, as before each line, and checks the files that the line
// then sees.
func (s *shell) pressEnter() {
	s.noteStep("Enter")
	s.isWarned = map[string]bool{}
	s.deliverWithConsent(s.follower)
	found, sources := s.readFiles(s.workspace.Checkout()), s.user.selectSources(s.isTracked)
	for _, name := range slices.Concat(sources.listNames(), s.shared.listNames()) {
		users, has := s.user[name], found[name]
		isDeleted := s.shared[name].isFile() && users.kind == tree.Absent
		switch {
		case !sources[name].isFile() && (!isDeleted || !has.isFile()):
		case has.hasSameContent(users):
			s.shared[name] = users
			delete(s.excused, name)
		case s.isWarned[name] || s.isInConflict(name):
			s.counts["warnings"]++
		case !s.isExcused(name):
			s.failf("the line finds %s as %s, and locally as %s", name, describeNode(has), describeNode(users))
		}
	}
	maps.DeleteFunc(s.shared, func(name string, _ node) bool { return !sources[name].isFile() && !s.isWarned[name] })
}

// noteShared records in s.shared the user's edits that have reached the workspace while a line
// runs.
func (s *shell) noteShared() {
	found := s.readFiles(s.workspace.Checkout())
	for name, n := range s.user {
		if n.isFile() && found[name].content == n.content && s.shared[name].isFile() {
			s.shared[name] = n
		}
	}
}

// isInConflict reports whether weir has warned about name and the worker still has a difference to
// report before each line.
func (s *shell) isInConflict(name string) bool {
	hasDifference, err := s.workspace.HasDifference()
	s.must(err)
	return s.wasWarned[name] && hasDifference
}

func (s *shell) isExcused(name string) bool {
	users, isListed := s.excused[name]
	return isListed && users.hasSameContent(s.user[name])
}

// returnToPrompt runs the write-back at a prompt, and checks that it overwrites only versions of
// files that the shell has had.
func (s *shell) returnToPrompt() {
	hasNews, err := s.workspace.HasUndeclinedChanges()
	s.must(err)
	if !hasNews {
		return
	}
	s.noteStep("prompt")
	s.must(layers.SendReceipt(s.toClient, &pb.EditReceipt{Prompt: &pb.Prompt{HasChanges: true}}))
	applied := testenv.Receive(s.t, s.wroteBack)
	s.noteStep("weir: changed %v, made %v, deleted %v, skipped %v", applied.Changed, applied.Made, applied.Deleted, applied.Skipped)
	s.counts["write-backs"]++
	s.must(os.RemoveAll(applied.BackupDir))
	for _, name := range slices.Concat(applied.Changed, applied.Deleted) {
		if s.shared[name].isFile() && !s.user[name].hasSameContent(s.shared[name]) {
			s.failf("the user's %s, which the shell has never had, is lost", name)
		}
	}
	s.user = s.readFiles(s.top)
	for _, skipped := range applied.Skipped {
		s.excused[skipped.Name] = s.user[skipped.Name]
	}
	s.pressEnter()
	left := s.readFiles(s.workspace.Checkout())
	for name, n := range left.selectSources(nil) {
		_, wasSkipped := s.excused[name]
		isNamed := wasSkipped || s.wasWarned[name]
		if n.isFile() && s.user[name].kind == tree.Absent && !isNamed && !s.mayBeHeldOutput(name) {
			s.failf("the shell's %s has not come back", name)
		}
	}
}

// checkExit ends the shell, and checks that the only changes left to write back are those that weir
// has warned about.
func (s *shell) checkExit() {
	ctx := s.t.Context()
	scratch, err := os.Create(filepath.Join(s.workspace.Dir, "changes"))
	s.must(err)
	defer scratch.Close()
	packed, err := s.workspace.End(ctx, s.job, s.request, scratch)
	s.must(err)
	var applied *writeback.Applied
	if packed != nil {
		reader, err := bundle.NewReader(packed.Manifest, packed.ReadPiece)
		s.must(err)
		applied, err = s.result.WriteBack(ctx, s.job, reader, s.result.ChooseNewestTime(ctx))
		s.must(err)
		s.must(os.RemoveAll(applied.BackupDir))
		s.releaseHeld()
		s.noteStep("exit: changed %v, made %v, deleted %v, skipped %v", applied.Changed, applied.Made, applied.Deleted, applied.Skipped)
		for _, name := range slices.Concat(applied.Changed, applied.Made, applied.Deleted) {
			if _, wasSkipped := s.excused[name]; !wasSkipped && !s.wasWarned[name] {
				s.failf("%s has come back only at the exit", name)
			}
		}
	}
	s.must(s.state.EndCommand(ctx, s.request, "worker", s.result.DescribeEnd(applied)))
	s.user = s.readFiles(s.top)
}
