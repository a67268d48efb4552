package liveedit

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/tree"
)

// membership says how a follower knows which files the workspace has.
type membership int

const (
	firstInWorkspace membership = iota // the workspace has this command's upload
	joining                            // it has another command's files, and the follower has yet to read their list
	joined                             // the follower has read that list, which is the journal's first entry
)

// takeMark holds one of the journal's marks until Close.
func (f *Follower) takeMark(ctx context.Context, name string) error {
	release, err := f.options.Journal.holdMark(ctx, name)
	if err == nil {
		f.marks[name] = release
	}
	return err
}

// announceHook keeps the other followers from replacing the index of a hook.
func (f *Follower) announceHook(ctx context.Context) error {
	if !f.options.IsHook {
		return nil
	}
	return f.takeMark(ctx, hookMark)
}

func (f *Follower) holdsMark(name string) bool { return f.marks[name] != nil }

// beginTurn takes this follower's mutex and the lock that all followers of the workspace share. It
// then reads from the journal what the other followers have sent.
func (f *Follower) beginTurn(ctx context.Context) (endTurn func()) {
	f.mu.Lock()
	endJournalTurn := f.options.Journal.takeTurn(ctx)
	f.catchUp()
	return func() {
		endJournalTurn()
		f.mu.Unlock()
	}
}

// Join brings a workspace that other commands are using up to date, before this follower's command
// starts in it. Serve must be running.
func (f *Follower) Join(ctx context.Context) error {
	defer f.beginTurn(ctx)()
	if err := ctx.Err(); err != nil {
		return err
	}
	if f.membership != joined {
		return errors.New("weir has no record of the files there: end that job, or check the disk of your cache directory")
	}
	if err := f.announceHook(ctx); err != nil {
		return err
	}
	err := f.deliverWithRetries(ctx, true)
	for _, r := range f.refusals {
		r.isTold = r.isTold || r.kind == leftoverDir // the commands that were there before mention it
	}
	f.reportRefusals(ctx)
	return err
}

// catchUp reads the journal, and records the files that other followers have delivered as sent.
func (f *Follower) catchUp() {
	files := map[string]tree.File{}
	gitFiles := map[string]tree.File{}
	for _, entry := range f.options.Journal.readEntries() {
		// This entry lists all files in the workspace. Forget this follower's own upload, which the
		// worker never received.
		if entry.IsComplete {
			f.membership = joined
			f.noteKept(entry.KeptTimes)
			markAbsent(files, f.sent.Files())
			markAbsent(gitFiles, f.sent.GitFiles())
		}
		f.sent.AddInclusions(entry.Inclusions)
		if entry.WithdrawnJob != 0 && entry.WithdrawnJob != f.options.Job {
			f.forgetInclusion(entry.WithdrawnJob)
		}
		for _, file := range entry.Files {
			files[file.Name] = file
		}
		for _, file := range entry.GitFiles {
			gitFiles[file.Name] = file
		}
	}
	if len(files) > 0 {
		f.adoptFiles(slices.Collect(maps.Values(files)))
	}
	if len(gitFiles) > 0 {
		changes := slices.Collect(maps.Values(gitFiles))
		f.sent.NoteGitFiles(changes)
		f.git.seen = tree.Patch(f.git.seen, changes)
		f.git.noteDoubt()
	}
}

func markAbsent(changes map[string]tree.File, files []tree.File) {
	for i := range files {
		changes[files[i].Name] = tree.File{Name: files[i].Name}
	}
}

// adoptFiles records that another follower has delivered files, and makes the next delivery compare
// them with the working tree.
func (f *Follower) adoptFiles(files []tree.File) {
	pending := &f.monitor.pending
	for i := range files {
		file := &files[i]
		delete(f.refusals, file.Name)
		seen := tree.Find(f.view.Files, file.Name)
		switch {
		case upload.IsUnchanged(seen, file), seen == nil && file.Type == tree.Absent:
			continue
		case file.Type == tree.Regular && seen != nil:
			pending.names = append(pending.names, file.Name)
		// Only a full listing can tell whether this command sends the name, because the other
		// command may have used --include.
		default:
			pending.needsListing = true
		}
		f.sent.NoteEdit()
	}
	f.sent.NoteFiles(files)
	f.view.Files = tree.Patch(f.view.Files, files)
}
