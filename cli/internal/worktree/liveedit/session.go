package liveedit

import (
	"context"
	"io"

	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// Session lasts from before a job that follows edits is submitted until it has ended. Meanwhile, no
// change of the ignore rules causes the upload of a file that git has ignored.
type Session struct {
	sent    *writeback.Baseline
	rules   ruleTexts // at the beginning
	release func()
}

// BeginSession saves the ignore rules, and holds all ignored names. Call it as early as possible.
func BeginSession(ctx context.Context, sent *writeback.Baseline) (*Session, error) {
	rules := readRules(sent.Dir, sent.Files(), sent.Repositories())
	release, err := sent.HoldIgnored(ctx)
	if err != nil {
		return nil, err
	}
	return &Session{sent: sent, rules: rules, release: release}, nil
}

// End releases the held names. Call it after Follower.Close.
func (s *Session) End() { s.release() }

// Follow returns a follower that sends edits to the stream of client.Console.Edits.
func (s *Session) Follow(stream io.ReadWriter, o FollowOptions) *Follower {
	s.sent.BeginFollowing()
	return newFollower(s.sent, s.rules, stream, o)
}

// Offer returns the follower of a plain command that opens a workspace. It sends no edits, and needs no Session. It
// starts the journal for the commands that join, and writes back the command's changes if it ends before them.
// The caller must call Serve and Close, but not Run or Deliver.
func Offer(ctx context.Context, sent *writeback.Baseline, stream io.ReadWriter, o FollowOptions) *Follower {
	f := newFollower(sent, nil, stream, o)
	f.isPassive = true
	if o.Journal != nil { // After an error, a command that joins may replace the hook's index, or keep the included files.
		_ = f.announceInclusion(ctx)
		_ = f.announceHook(ctx)
	}
	return f
}

func newFollower(sent *writeback.Baseline, rules ruleTexts, stream io.ReadWriter, o FollowOptions) *Follower {
	sent.BeginSharing(o.Job)
	f := &Follower{
		sent: sent, options: o, stream: stream, receipts: make(chan *pb.EditReceipt), git: jobGit{seen: sent.GitFiles()},
		isSkipped: map[bundle.Skipped]bool{}, refusals: map[string]*refusal{}, hasJobEnded: map[uint64]bool{}, marks: map[string]func(){},
	}
	f.view = &view{View: sent.NewView(), rules: rules, parsedRules: map[string]*tree.IgnoreRules{}, unlisted: map[string]bool{}}
	f.view.IsIncluded = sent.IsIncluded
	f.monitor = newMonitor(f.view, o)
	f.noteKept(sent.KeptTimes())
	for _, skipped := range sent.LeftOut {
		f.isSkipped[skipped] = true
	}
	if o.Joins {
		f.membership = joining
	} else {
		o.Journal.addEntry(journalEntry{IsComplete: true, Files: sent.Files(), GitFiles: sent.GitFiles(), KeptTimes: sent.KeptTimes()})
	}
	return f
}
