package workspaces

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/artifacts"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
)

// The files that a shell changes are sent back to the client at each prompt, on the stream of
// edits. The worker only announces them. The client fetches them between two of its own edits, so
// that both sides agree on the version that each change was based on.
//
// A shell goes through this cycle, which the fields of its editSession record. The session embeds the
// editGate that all commands of the workspace share, and the gate's lock guards both.
//
//  1. At a prompt, scanAtPrompt scans the workspace. The command is now IsIdle. If nothing is to be
//     fetched, the session isSettled. If nothing differs from the user's tree either, and no other process
//     can write, the gate isUnchanged, which saves the scan of step 3.
//  2. If there are changes, the client fetches them (sendChanges), writes them into the user's tree, and
//     answers (noteWriteBack). The session is then settled, unless the shell is busy again.
//  3. Before the next line of input, BeginLines warns if the workspace differs from the user's tree. The
//     shell's own changes count as a difference only once the session is settled. The command is then busy.
//
// Lines that arrive together cannot be checked one by one. They set hasUncheckedLines, and the next
// prompt makes up for the check.

// maxScans is how many times the worker tries to scan a directory while a background process keeps
// replacing files in it.
const maxScans = 3

// AnnounceChanges tells the client of a shell at its prompt that there are changes to fetch, or new notes. hasNewLine reports
// whether the shell has got a line since that prompt. isAlone means that the shell is its job's only process.
func (a *Attempt) AnnounceChanges(to io.Writer, hasNewLine func() bool, isAlone bool) {
	s := a.edits.Load()
	if s == nil {
		return
	}
	prompt := s.scanAtPrompt(hasNewLine, isAlone)
	if prompt.HasChanges || len(prompt.Notes) > 0 {
		_ = layers.SendReceipt(to, &pb.EditReceipt{Prompt: prompt}) // sending fails only after the job
	}
}

// scanAtPrompt marks the shell as idle, makes up for the checks of unchecked lines, and returns what the
// client is to be told.
func (s *editSession) scanAtPrompt(hasNewLine func() bool, isAlone bool) *pb.Prompt {
	s.mu.Lock()
	defer s.mu.Unlock()
	prompt := &pb.Prompt{}
	if s.hasEnded || hasNewLine() {
		// Do not scan while a command runs. Halfway through "git stash pop", a scan would find changed
		// files while the stash still differs from the user's, and such changes are never sent back.
		return prompt
	}
	// A scan credits changes only to busy commands. The shell may have changed files even if it has got no
	// line, so it counts as busy during this scan.
	s.command.IsIdle = false
	s.isSettled = false
	s.isUnchanged = false
	all, err := s.findChanges()
	s.command.IsIdle = true // a line that has arrived meanwhile waits in BeginLines
	if err != nil {         // the check before the next line reports the error
		return prompt
	}
	changes := s.tracker.SelectOwn(all, s.command)
	if mayComeBack(changes) {
		prompt.HasChanges = s.tracker.HasUndeclinedChanges(changes)
		prompt.Notes = s.selectNewNotes(changes.Notes)
	}
	s.isSettled = !prompt.HasChanges
	isSoleWriter := isAlone && len(s.sessions) == 1 && !s.hasGuests
	s.isUnchanged = s.isSettled && isSoleWriter && s.tracker.DescribeDifference(all, nil) == ""
	if s.hasUncheckedLines {
		s.warnOfDifference(all)
		s.warnOfUncheckedLines(all)
	}
	return prompt
}

// BeginLines is called before a command gets count lines of input. It warns a shell's user if the
// workspace's sources differ from the user's files.
//
// No check is possible between lines that were pasted or typed ahead: bash and zsh take a whole
// paste as one input, and a line that the worker held back might be meant for the running program.
// So the worker checks such lines afterwards.
func (a *Attempt) BeginLines(count int, isAtPrompt bool) {
	s := a.edits.Load()
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" {
		return
	}
	if !s.wantsUsersGit {
		s.reclaimGit(s.job) // a command that joined may have set the shell's index and refs aside
	}
	isAtPrompt = isAtPrompt || s.command.IsIdle

	// Check every line of a script, since one may arrive just before the shell reads again.
	isScript := s.hasPrompts && a.grant.Spec.Terminal == nil
	if (isAtPrompt || isScript) && !s.isUnchanged {
		s.checkBeforeLine(isAtPrompt)
	}

	// Note the state of HEAD and the stash, so that a later check sees whether unchecked lines have moved them.
	isFirstLine := s.headStamps == "" // it needs no check, since nothing has run yet
	followsCheck := isAtPrompt || isFirstLine
	if followsCheck {
		s.headStamps = s.stampHeads()
	}
	s.hasUncheckedLines = !followsCheck || count > 1
	s.isSettled = false
	s.isUnchanged = false
	if isAtPrompt {
		s.tracker.MarkBusy(s.command)
	}
}

func (s *editSession) stampHeads() string {
	root, err := s.tree.OpenCheckout()
	if err != nil { // the next scan reports the error
		return ""
	}
	defer root.Close()
	return s.tracker.StampHeads(root)
}

func (s *editSession) checkBeforeLine(isAtPrompt bool) {
	all, err := s.findChanges()
	if err != nil {
		s.notice(describeScanError(err))
		return
	}
	if isAtPrompt {
		s.warnOfUncheckedLines(all)
	}
	s.warnOfDifference(all)
}

// warnOfDifference warns if the workspace's sources differ from the user's files. It ignores the
// shell's own changes until the client has had a chance to fetch them.
func (s *editSession) warnOfDifference(all *dirsync.Changes) {
	returning := s.tracker.SelectOwn(all, s.command)
	if !s.hasPrompts || s.isSettled || !mayComeBack(returning) {
		returning = nil
	}
	line := s.tracker.DescribeDifference(all, returning)
	if line != "" {
		s.notice(line)
	}
}

// warnOfUncheckedLines warns if pasted or typed-ahead lines have moved HEAD or the stash,
// even if they have moved it back. Without a warning, the lines stay unchecked until the next
// line of input: what looks like the prompt may be a question from one of these lines.
func (s *editSession) warnOfUncheckedLines(all *dirsync.Changes) {
	line := all.DescribeUncheckedLines(s.headStamps)
	if s.hasUncheckedLines && line != "" {
		s.notice(line)
		s.hasUncheckedLines = false
	}
}

// CompareForGuest returns a warning for a second process in the job that says which files differ
// from the user's, or "".
func (a *Attempt) CompareForGuest() string {
	s := a.edits.Load()
	if s == nil {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" {
		return ""
	}
	s.hasGuests = true
	s.isUnchanged = false
	if !s.wantsUsersGit {
		s.reclaimGit(s.job)
	}
	all, err := s.findChanges()
	if err != nil {
		return describeScanError(err)
	}
	return s.tracker.DescribeDifference(all, nil)
}

func describeScanError(err error) string {
	return "warning: the worker cannot compare its files with your tree, so nothing comes back: " + err.Error()
}

// selectNewNotes returns the notes that the user has not been shown yet, and records them as shown.
func (g *editGate) selectNewNotes(notes []string) []string {
	notes = slices.DeleteFunc(notes, func(note string) bool { return slices.Contains(g.toldNotes, note) })
	g.toldNotes = append(g.toldNotes, notes...)
	return notes
}

// mayComeBack reports whether changes may be written into the user's tree. They may not if git lacked
// history that the command needed, or if HEAD or the stash has moved: they might undo the user's work.
func mayComeBack(changes *dirsync.Changes) bool {
	return !changes.HasMissedHistory && !changes.HasMovedHead
}

// findChanges returns what the running commands have changed. The gate's lock is held.
func (g *editGate) findChanges() (changes *dirsync.Changes, err error) {
	if g.dir == "" {
		return nil, errNotRunning
	}
	root, err := g.tree.OpenCheckout()
	if err != nil {
		return nil, err
	}
	defer root.Close()
	for range maxScans {
		changes, err = g.tracker.FindChanges(root, g.dir)
		if !isTransient(err) {
			break
		}
	}
	return changes, err
}

// isTransient reports whether an error comes from a file that was removed or rewritten while the worker read it.
func isTransient(err error) bool {
	return tree.IsGone(err) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, bundle.ErrChanged)
}

// sendChanges answers a client that fetches changes. isStillAtPrompt is nil unless the command is a shell.
func (a *Attempt) sendChanges(ctx context.Context, to io.Writer, isStillAtPrompt func() bool) error {
	var packed *artifacts.Packed
	var err error
	for range maxScans {
		packed, err = a.packChanges(ctx, isStillAtPrompt)
		if !isTransient(err) {
			break
		}
	}
	if packed == nil {
		receipt := &pb.EditReceipt{}
		if err != nil && !errors.Is(err, errNotRunning) {
			receipt.Error = strings.ToValidUTF8(err.Error(), "?")
		}
		a.edits.Load().noteEmptyFetch(err)
		return layers.SendReceipt(to, receipt)
	}
	defer packed.Close()
	return layers.SendChanges(ctx, to, packed.Content)
}

// packChanges packs the command's changes for the client. It returns nil if there is nothing to
// send now.
func (a *Attempt) packChanges(ctx context.Context, isStillAtPrompt func() bool) (*artifacts.Packed, error) {
	s := a.edits.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	// Changes are sent only while the command cannot add to them: it has ended, or waits at its prompt.
	isResting := func() bool {
		if s.hasEnded {
			return true
		}
		return isStillAtPrompt != nil && isStillAtPrompt() && s.command.IsIdle
	}
	if s.hasLeft || !isResting() {
		// Check before packing too: a command that ends during the packing would pass the later
		// check.
		return nil, nil
	}
	s.isLastFetch = s.hasEnded
	all, err := s.findChanges()
	if err != nil {
		return nil, err
	}
	changes := s.tracker.SelectOwn(all, s.command)
	if !mayComeBack(changes) || !s.tracker.HasUndeclinedChanges(changes) {
		return nil, nil
	}
	changes.Commits = nil // commits are stored when the job ends
	checkout, _, _ := strings.Cut(s.tree.Dir, "/")
	packed, err := artifacts.Pack(ctx, artifacts.Request{
		Limits: a.grant.Limits(), Store: a.manager.store,
		Changes: &artifacts.Changes{Changes: changes, Root: s.tree.Root, Checkout: checkout},
	})
	if _, isOverLimit := errors.AsType[*bundle.LimitError](err); isOverLimit {
		return nil, errors.New("they are over the pool's --max-upload or --max-upload-files; list in .gitignore what need not come back")
	}
	if err != nil {
		return nil, err
	}
	if !isResting() { // the shell has started the next command, so the changes may include half of its work
		packed.Close()
		return nil, nil
	}
	s.tracker.OfferChanges(changes)
	s.editGate.offeredTo = s
	return packed, nil
}

// noteWriteBack takes the client's answer to the changes that it has fetched.
func (s *editSession) noteWriteBack(answer *pb.WrittenBack) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir != "" && s.offeredTo == s {
		s.tracker.NoteWriteBack(answer)
	}
	s.endFetch(nil)
}

// noteEmptyFetch is called if the client gets no changes. err may be nil.
func (s *editSession) noteEmptyFetch(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endFetch(err)
}

// endFetch settles the session, and wakes an ended command that waits for its last fetch.
func (s *editSession) endFetch(err error) {
	s.isSettled = s.command.IsIdle
	if !s.isLastFetch {
		return
	}
	select {
	case s.fetched <- err:
	default:
	}
}
