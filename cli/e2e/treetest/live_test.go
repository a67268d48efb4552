//go:build linux

package treetest

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/liveedit"
	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// TestLiveHistories lets the user and a running command change their trees in turns.
func TestLiveHistories(t *testing.T) {
	t.Parallel()
	seeds := []uint64{424257} // an ignored file takes the name of a directory that git tracks
	for i := range testenv.Shrink(t, *histories/2, 0) {
		seeds = append(seeds, *firstSeed+uint64(i))
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, seed)
			var last *liveCommand
			for range testenv.Shrink(t, *commands/10, 2) {
				last = h.playLiveCommand(last, seed%2 == 0)
			}
			t.Log(h.counts)
		})
	}
}

// The delivery that follows a copy fails, as it does if the user saves or deletes a second file
// just then. The first save must still replace the command's version, without a second copy.
func TestSaveWinsAfterFailedDelivery(t *testing.T) {
	t.Parallel()
	h := newHistory(t, 0)
	writeFile := func(dir, name, text string) {
		saved := filepath.Join(h.workspace.Dir, "saved")
		h.must(os.WriteFile(saved, []byte(text), 0o644))
		h.must(os.Rename(saved, filepath.Join(dir, name)))
	}
	hasFailed := false
	c := &command{followsEdits: true, awaitLimits: func() (bundle.Limits, error) {
		if h.counts["copies"] == 0 || hasFailed {
			return bundle.Limits{}, nil
		}
		hasFailed = true
		writeFile(h.top, "x.y", "mine")
		return bundle.Limits{}, bundle.ErrChanged
	}}
	h.beginCommand(c)
	follower, _, _ := h.followEdits(c.result, liveedit.FollowOptions{}, func(name string) { t.Errorf("%s is refused", name) })
	writeFile(h.workspace.Checkout(), "x.c", "theirs")
	writeFile(h.workspace.Checkout(), "x.y", "theirs")
	writeFile(h.top, "x.c", "mine")

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { follower.Run(ctx) })
	testenv.WaitUntil(t, "both saves", func() bool {
		first, _ := os.ReadFile(filepath.Join(h.workspace.Checkout(), "x.c")) // a failed read is tried again
		second, _ := os.ReadFile(filepath.Join(h.workspace.Checkout(), "x.y"))
		return string(first) == "mine" && string(second) == "mine"
	})
	cancel()
	running.Wait()
	if h.counts["copies"] != 2 {
		t.Errorf("weir has made %d copies of two files: %q", h.counts["copies"], h.steps)
	}
}

// A checkout deletes a file and writes it again. A listing in between must not take the file for
// one that git has begun to ignore.
func TestFileThatIsGoneForAMomentIsSent(t *testing.T) {
	t.Parallel()
	h := newHistory(t, 0)
	file := filepath.Join(h.top, "x.c")
	h.must(os.WriteFile(file, []byte("old"), 0o644))
	isGone := false
	c := &command{followsEdits: true, awaitLimits: func() (bundle.Limits, error) {
		if !isGone {
			return bundle.Limits{}, nil
		}
		isGone = false
		return bundle.Limits{}, os.WriteFile(file, []byte("newer"), 0o644)
	}}
	h.beginCommand(c)
	follower, _, _ := h.followEdits(c.result, liveedit.FollowOptions{}, func(name string) { t.Errorf("%s is refused", name) })
	h.must(os.Remove(file))
	isGone = true
	follower.Deliver(t.Context())
	got, err := os.ReadFile(filepath.Join(h.workspace.Checkout(), "x.c"))
	h.must(err)
	if string(got) != "newer" || strings.Contains(fmt.Sprint(h.steps), "left x.c alone") {
		t.Errorf("the worker has %q after %q", got, h.steps)
	}
}

// liveCommand is a command run with --live, which receives the user's edits while it runs.
type liveCommand struct {
	*history
	*command
	follower *liveedit.Follower

	arrived   files           // the user's versions that the workspace has got last
	kept      files           // an earlier command's versions, and sources that git now ignores, which give way to the user's next
	isWarned  map[string]bool // in the last delivery
	isTouched map[string]bool // by the command
	isDeleted map[string]bool // by the user, and so in the workspace
	isSkipped map[string]bool // by any write-back so far
}

func (h *history) playLiveCommand(last *liveCommand, polls bool) *liveCommand {
	h.job++
	h.includes = h.random.IntN(3) == 0
	h.noteStep("weir shell, with --include: %v", h.includes)
	c := &liveCommand{history: h, command: &command{followsEdits: true}, isTouched: map[string]bool{}, isDeleted: map[string]bool{}}
	c.isSkipped = map[string]bool{}
	if last != nil {
		c.isSkipped = last.isSkipped
	}
	c.sent = c.selectSent()
	said := h.beginCommand(c.command)
	c.arrived = h.readFiles(h.workspace.Checkout())
	c.checkBeginning(last, said)
	c.kept = maps.Clone(c.arrived)
	maps.DeleteFunc(c.kept, func(name string, n node) bool {
		isIgnoredSource := last != nil && (last.arrived[name].hasSameContent(n) || last.kept[name].hasSameContent(n))
		return !c.sent[name].isFile() && !c.isSkipped[name] && !isIgnoredSource
	})
	maps.DeleteFunc(c.arrived, func(name string, n node) bool { return !c.sent[name].hasSameContent(n) })

	stop := c.startFollowing(polls)
	for range 10 {
		if h.random.IntN(4) == 0 {
			c.playCommandsTurn()
		} else {
			c.playUsersTurn()
		}
	}
	stop()
	c.checkEnd()
	return c
}

func (c *liveCommand) selectSent() files {
	sent := c.user.selectSources(c.isTracked)
	if c.includes {
		sent[includedName] = c.user[includedName]
	}
	return sent
}

// checkBeginning checks the files that c finds at its start, to verify that the workspace correctly
// recorded the edits delivered during the previous command.
func (c *liveCommand) checkBeginning(last *liveCommand, said notes) {
	for name, n := range c.sent {
		if !c.arrived[name].hasSameContent(n) && !said.mention("keeps a command's version") {
			c.failf("the command finds %s as %s, and locally as %s", name, describeNode(c.arrived[name]), describeNode(n))
		}
	}
	if last == nil {
		return
	}
	for name := range last.isDeleted {
		if c.arrived[name].isFile() && !c.user[name].isFile() && !last.isTouched[name] {
			c.failf("the command finds %s, which is gone locally", name)
		}
	}
}

func (c *liveCommand) startFollowing(polls bool) (stop func()) {
	c.follower, _, stop = c.followEdits(c.result, liveedit.FollowOptions{Polls: polls}, func(name string) { c.isWarned[name] = true })
	return stop
}

// followEdits connects an liveedit.Follower to the workspace. noteWarning is called with each name
// that the worker refuses to update.
func (h *history) followEdits(
	sent *writeback.Baseline, o liveedit.FollowOptions, noteWarning func(name string),
) (_ *liveedit.Follower, toClient io.Writer, stop func()) {
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	h.must(err)
	client, worker := os.NewFile(uintptr(ends[0]), "client"), os.NewFile(uintptr(ends[1]), "worker")
	var serving sync.WaitGroup
	serving.Go(func() {
		_ = h.workspace.ServeEdits(h.t.Context(), worker)
		worker.Close()
	})
	if o.Failed == nil {
		o.Failed = func(err error) { h.t.Errorf("the edits have failed: %v", err) }
	}
	o.Note = func(line string) { h.t.Errorf("weir: %s", line) }
	if o.Refused == nil {
		o.Refused = func(refused []bundle.Skipped) {
			for _, s := range refused {
				h.noteStep("weir: left %s alone: %s", s.Name, s.Reason)
				// Reasons that begin with "git " mean that git ignores or used to ignore the file.
				if !strings.HasPrefix(s.Reason, "git ") {
					noteWarning(s.Name)
				}
			}
		}
	}
	o.Held = func(names []string) { h.noteStep("weir: held %v", names) }
	o.Replaced = func(names []string, dir string) {
		h.noteStep("weir: replaced %v", names)
		h.counts["copies"] += len(names)
		maps.Copy(h.copies, h.readFiles(dir))
		h.must(os.RemoveAll(dir))
	}
	h.copies = files{}
	session, err := liveedit.BeginSession(h.t.Context(), sent)
	h.must(err)
	follower := session.Follow(client, o)
	serving.Go(func() { follower.Serve(h.t.Context()) })
	stop = sync.OnceFunc(func() {
		client.Close()
		serving.Wait()
		_ = follower.Close(h.t.Context()) // a failed write-back has been reported
		session.End()
		h.releaseHeld()
	})
	h.t.Cleanup(stop)
	follower.Deliver(h.t.Context())
	return follower, worker, stop
}

// deliverWithConsent delivers the user's edits. It then releases the files that weir held back
// because git used to ignore them, and delivers those too.
func (h *history) deliverWithConsent(follower *liveedit.Follower) {
	h.earlierWorkspaces = append(h.earlierWorkspaces, h.readFiles(h.workspace.Checkout()))
	follower.Deliver(h.t.Context())
	if h.releaseHeld() {
		// Touch HEAD, so that weir scans the tree again, as it does after git add.
		h.must(os.Chtimes(filepath.Join(h.top, ".git", "HEAD"), time.Now(), time.Now()))
		follower.Deliver(h.t.Context())
	}
	h.earlierWorkspaces = append(h.earlierWorkspaces, h.readFiles(h.workspace.Checkout()))
}

// mayBeHeldOutput reports whether the workspace has ever ignored a name.
func (h *history) mayBeHeldOutput(name string) bool {
	return slices.ContainsFunc(h.earlierWorkspaces, func(f files) bool { return f.isIgnored(name, false) })
}

func (c *liveCommand) playCommandsTurn() {
	c.actor = "    command: "
	defer func() { c.actor = "" }()
	before := c.readFiles(c.workspace.Checkout())
	e := &editor{history: c.history, top: c.workspace.Checkout(), files: maps.Clone(before), isCommand: true, sent: c.sent}
	e.playCommandsStep()
	after := c.readFiles(e.top)
	for _, name := range slices.Concat(before.listNames(), after.listNames()) {
		c.isTouched[name] = c.isTouched[name] || before[name] != after[name]
	}
}

func (c *liveCommand) playUsersTurn() {
	for range 1 + c.random.IntN(2) {
		c.playUsersStep()
	}
	c.noteStep("Enter")
	sent, before := c.selectSent(), c.readFiles(c.workspace.Checkout())
	c.isWarned = map[string]bool{}
	clear(c.copies)
	c.deliverWithConsent(c.follower)
	after := c.readFiles(c.workspace.Checkout())
	names := slices.Concat(c.sent.listNames(), sent.listNames(), before.listNames(), after.listNames())
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		c.checkName(name, sent[name], before, after)
	}
	c.sent = sent
	c.checkIndex()
}

// checkName checks what a delivery did to one name in the workspace, given the user's version of
// it.
func (c *liveCommand) checkName(name string, users node, before, after files) {
	had, has := before[name], after[name]
	isCommandsWork := !had.hasSameContent(c.arrived[name])
	isNewlyIgnored := users.kind == tree.Absent && c.user[name].kind != tree.Absent
	wasNeverThere := users.kind == tree.Absent && c.arrived[name].kind == tree.Absent
	isNoLongerIgnored := c.sent[name].kind == tree.Absent && users.hasSameContent(c.arrived[name])
	isEdited := !users.hasSameContent(c.sent[name]) && !isNewlyIgnored && !isNoLongerIgnored && !wasNeverThere
	hasOnlyNewMode := isCommandsWork && had.kind == tree.Regular && c.arrived[name].kind == tree.Regular && had.content == c.arrived[name].content
	merged := node{kind: users.kind, content: users.content, isExecutable: had.isExecutable}
	switch {
	case hasOnlyNewMode && has.hasSameContent(merged):
		c.arrived[name] = users
	case c.copies[name].isFile():
		if !c.copies[name].hasSameContent(had) || !has.hasSameContent(users) {
			c.failf("the command's %s has become %s, and its copy is %s", name, describeNode(has), describeNode(c.copies[name]))
		}
		c.noteArrival(name, before, after)
	case had.isFile() && isCommandsWork && !had.hasSameContent(c.kept[name]) && !has.hasSameContent(had):
		c.failf("the command's %s has become %s", name, describeNode(has))
	case c.isWarned[name]:
		c.counts["warnings"]++
		if !isCommandsWork && !c.hasObstacle(name, before) {
			c.failf("nothing calls for a warning about %s", name)
		}
	// The user has not changed the directory, so whatever the command did to it stays.
	case users.isDir() && c.arrived[name].isDir() && has == had:
	// Nothing is sent for a newly ignored file, so the worker still remembers the last delivered
	// version.
	case isNewlyIgnored && has == had:
	case isEdited && !has.hasSameContent(users):
		c.failf("the command finds %s as %s, and locally as %s", name, describeNode(has), describeNode(users))
	case !has.hasSameContent(users) && !has.hasSameContent(had):
		c.failf("%s has become %s, and is %s locally", name, describeNode(has), describeNode(users))
	case has.hasSameContent(users) && (isEdited || users != c.sent[name] || has != had || has.isDir()):
		c.noteArrival(name, before, after)
	}
}

// hasObstacle reports whether a parent of name, or something inside it, differs in the workspace
// from what was delivered.
func (c *liveCommand) hasObstacle(name string, real files) bool {
	for other, n := range real {
		if tree.IsWithin(other, name) && (!n.hasSameContent(c.arrived[other]) || c.sent[other].kind == tree.Absent || (c.isWarned[other] && other != name)) {
			return true
		}
	}
	return slices.ContainsFunc(listAbove(name), func(dir string) bool { return !real[dir].isDir() })
}

func (c *liveCommand) noteArrival(name string, before, after files) {
	has := after[name]
	c.arrived[name] = has
	if has.kind == tree.Absent && before[name].isFile() {
		c.isDeleted[name] = true
	} else {
		delete(c.isDeleted, name)
	}
	if has.kind != tree.Regular || has == before[name] {
		return
	}
	c.counts["files delivered"]++
	for other, n := range before {
		if n.time >= has.time {
			c.failf("%s has arrived, but is no newer than %s", name, other)
		}
	}
}

// checkIndex sometimes checks that the workspace's git index equals the user's, which git add may
// have changed.
func (c *liveCommand) checkIndex() {
	if c.random.IntN(4) > 0 {
		return
	}
	listIndex := func(dir string) string {
		out, err := exec.Command("git", "-C", dir, "ls-files", "--stage").Output()
		c.must(err)
		return string(out)
	}
	if remote, local := listIndex(c.workspace.Checkout()), listIndex(c.top); remote != local {
		c.failf("the command's index has\n%s\nand the user's\n%s", remote, local)
	}
}

// checkEnd ends the command and checks the write-back. It must contain only the command's own
// changes, and all of them unless weir warns the user.
func (c *liveCommand) checkEnd() {
	ctx := c.t.Context()
	left := c.readFiles(c.workspace.Checkout())
	scratch, err := os.Create(filepath.Join(c.workspace.Dir, "changes"))
	c.must(err)
	defer scratch.Close()
	packed, err := c.workspace.End(ctx, c.job, c.request, scratch)
	c.must(err)
	if c.random.IntN(6) == 0 {
		c.noteStep("Ctrl-C")
		c.must(c.state.EndCommand(ctx, c.request, "worker", c.result.DescribeEnd(nil)))
		return
	}
	applied := &writeback.Applied{}
	if packed != nil {
		reader, err := bundle.NewReader(packed.Manifest, packed.ReadPiece)
		c.must(err)
		applied, err = c.result.WriteBack(ctx, c.job, reader, c.result.ChooseNewestTime(ctx))
		c.must(err)
		c.must(c.state.EndCommand(ctx, c.request, "worker", c.result.DescribeEnd(applied)))
		c.must(os.RemoveAll(applied.BackupDir))
		c.releaseHeld()
	}
	mentioned := slices.Concat(applied.Changed, applied.Made, applied.Deleted)
	for _, s := range applied.Skipped {
		c.noteStep("weir: skipped %s: %s", s.Name, s.Reason)
		mentioned = append(mentioned, s.Name)
		c.isSkipped[s.Name] = true
	}
	c.noteStep("weir: changed, made, deleted or skipped %s", strings.Join(mentioned, " "))
	for _, name := range mentioned {
		if left[name].isFile() && left[name].hasSameContent(c.arrived[name]) {
			c.failf("%s has come back as it was delivered", name)
		}
	}
	for _, name := range slices.Concat(applied.Changed, applied.Deleted) {
		if !c.user[name].hasSameContent(c.arrived[name]) {
			c.failf("the user's %s, which the command has never had, is lost", name)
		}
	}
	after := c.readFiles(c.top)
	for name, n := range c.arrived {
		isChanged := n.isFile() && c.sent[name].hasSameContent(n) && !left[name].hasSameContent(n)
		if isChanged && !after[name].hasSameContent(left[name]) && !slices.Contains(mentioned, name) && !left[name].isDir() {
			c.failf("the command's change to %s has not come back", name)
		}
	}
	c.user = after
}
