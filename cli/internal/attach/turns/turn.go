package turns

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/sys/osfile"
)

const (
	pollInterval = 20 * time.Millisecond
	// noticeDelay is how long a command waits for another before it names that one.
	noticeDelay = 2 * time.Second
)

// Turn is one command's place among those of a workspace and its spare one. The command holds the turn from
// before its upload until it starts. The others wait for that, and for each write-back after the end of a job.
type Turn struct {
	dir, prefix string
	file        string // "": the command cannot tell the others about itself
	notice      func(line string)
	stop        func()

	ranAtTurn    map[string]phase // by file: the commands that had started when this one got its turn
	writingSince atomic.Pointer[time.Time]

	mu        sync.Mutex
	status    status
	published []byte
	isClosed  bool
	queuedAt  time.Time // zero unless the job is queued
}

// Open enters a command among those whose files in dir have a prefix. An empty dir has no other commands.
// notice is called with lines for the user. The caller must call Close.
func Open(ctx context.Context, dir, prefix string, needs Needs, notice func(line string)) *Turn {
	t := &Turn{dir: dir, prefix: prefix, notice: notice, stop: func() {}}
	t.status = status{Process: os.Getpid(), Phase: waiting, Needs: needs}
	if dir == "" || os.MkdirAll(dir, 0o700) != nil {
		return t
	}
	file := filepath.Join(dir, prefix+rand.Text())
	unlock, err := osfile.Lock(ctx, file+aliveSuffix, osfile.Exclusive, nil)
	if err != nil {
		return t
	}
	t.file = file
	beating, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var heart sync.WaitGroup
	heart.Go(func() { t.sendHeartbeats(beating) })
	t.stop = sync.OnceFunc(func() {
		cancel()
		heart.Wait()
		t.mu.Lock()
		defer t.mu.Unlock()
		t.isClosed = true
		if !t.status.MayBuild {
			removeFiles(file)
		}
		unlock()
	})
	return t
}

// Close lets the others go on. It may be called more than once.
func (t *Turn) Close() { t.stop() }

// Await waits until the command has the turn, and no other command is writing its changes back.
func (t *Turn) Await(ctx context.Context) error {
	t.NoteJob(0, false)
	return t.awaitPeers(ctx, func() *peer { return t.tryTurn(ctx) })
}

// tryTurn takes the turn, or returns a command that is in the way.
func (t *Turn) tryTurn(ctx context.Context) *peer {
	if t.file == "" {
		return nil
	}
	// This lock is held only for a moment, unless its holder is suspended.
	locking, cancel := context.WithTimeout(ctx, silenceLimit)
	defer cancel()
	lock := filepath.Join(t.dir, t.prefix+"lock")
	if unlock, err := osfile.Lock(locking, lock, osfile.Exclusive, nil); err == nil {
		defer func() {
			_ = os.Remove(lock) // it has no data
			unlock()
		}()
	}
	peers, _ := t.listPeers(ctx)
	own := t.getStatus()
	if i := slices.IndexFunc(peers, func(p peer) bool { return isInTheWay(p, own, peers) }); i >= 0 {
		if peers[i].Phase == starting { // two commands that both have a turn must not wait for each other
			t.change(func(s *status) { s.Phase = waiting })
		}
		return &peers[i]
	}
	t.ranAtTurn = listStarted(peers)
	t.change(func(s *status) { s.Phase = starting })
	return nil
}

// isInTheWay reports whether a command with the status own has to wait for p, which is one of peers.
func isInTheWay(p peer, own status, peers []peer) bool {
	switch {
	case p.isStuck():
		return false
	case p.Phase == ending:
		return true
	case p.Phase != starting || p.IsSpare != own.IsSpare:
		return false
	case !p.IsQueued:
		return true
	}
	// A command that joins a running one needs no slot.
	mayJoin := slices.ContainsFunc(peers, func(other peer) bool { return other.Phase == running && other.IsSpare == own.IsSpare })
	return !mayJoin && own.Needs.wouldWaitAsLong(p.Needs)
}

// AwaitEnd waits until the client of a job that is ending has written its changes back, or is stuck.
func (t *Turn) AwaitEnd(ctx context.Context, job uint64) error {
	return t.awaitPeers(ctx, func() *peer {
		peers, _ := t.listPeers(ctx)
		if i := slices.IndexFunc(peers, func(p peer) bool { return p.Job == job && !p.isStuck() }); i >= 0 {
			return &peers[i]
		}
		return nil
	})
}

// awaitPeers waits until findObstacle returns nil, and names the commands that take long.
func (t *Turn) awaitPeers(ctx context.Context, findObstacle func() *peer) error {
	namedAt := time.Now()
	named := ""
	for {
		p := findObstacle()
		if p == nil {
			return nil
		}
		line := fmt.Sprintf("the command waits for %v to end, since it needs that workspace", p)
		if p.Phase == starting {
			line = fmt.Sprintf("the command waits for %v to start, since the commands of a tree share one workspace", p)
		}
		if line != named && time.Since(namedAt) > noticeDelay {
			t.notice(line)
			named = line
			namedAt = time.Now()
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// IsOutdated reports whether the command must call Await again, and upload again. It must if another command
// has ended since it got its turn, or has gone on without waiting for it.
func (t *Turn) IsOutdated(ctx context.Context) bool {
	peers, _ := t.listPeers(ctx)
	own := t.getStatus()
	hasRival := slices.ContainsFunc(peers, func(p peer) bool { return isInTheWay(p, own, peers) })
	return t.file != "" && (hasRival || !maps.Equal(t.ranAtTurn, listStarted(peers)))
}

func listStarted(peers []peer) map[string]phase {
	started := map[string]phase{}
	for _, p := range peers {
		if p.Phase == running || p.Phase == ending {
			started[p.file] = p.Phase
		}
	}
	return started
}

// ForgetLostBuilds calls noteMissed if a command that may have built something in the spare workspace has lost its
// client. Once that has succeeded, it forgets those commands.
func (t *Turn) ForgetLostBuilds(ctx context.Context, noteMissed func() error) error {
	_, lost := t.listPeers(ctx)
	if len(lost) == 0 {
		return nil
	}
	if err := noteMissed(); err != nil {
		return err
	}
	for _, p := range lost {
		removeFiles(p.file)
	}
	return nil
}

func (t *Turn) getStatus() status {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.status
}

// MoveAside exchanges the turn in the main workspace for one in the spare workspace. If another command
// has that, IsOutdated says so.
func (t *Turn) MoveAside() { t.change(func(s *status) { s.IsSpare = true }) }

// NoteJob records the command's job, and whether it waits for a worker.
func (t *Turn) NoteJob(job uint64, isQueued bool) {
	t.change(func(s *status) {
		s.Job = job
		if !isQueued {
			t.queuedAt = time.Time{}
		} else if t.queuedAt.IsZero() {
			t.queuedAt = time.Now()
		}
	})
}

// NoteStart passes the turn on. If mayBuild is set, the next command after Close learns from ForgetLostBuilds that the
// main workspace has missed this one, unless NoteSettled is called.
func (t *Turn) NoteStart(mayBuild bool) {
	t.change(func(s *status) {
		s.Phase = running
		s.MayBuild = mayBuild
	})
}

// NoteEnd makes the others wait until Close, so that they upload what the command writes back.
func (t *Turn) NoteEnd() { t.change(func(s *status) { s.Phase = ending }) }

// NoteSettled takes back the mayBuild of NoteStart.
func (t *Turn) NoteSettled() { t.change(func(s *status) { s.MayBuild = false }) }

// WatchOutput returns a writer for the command's output. Nobody waits for the command while a write blocks.
func (t *Turn) WatchOutput(w io.Writer) io.Writer { return watchedOutput{w, t} }

type watchedOutput struct {
	io.Writer
	turn *Turn
}

func (w watchedOutput) Write(p []byte) (int, error) {
	w.turn.writingSince.Store(new(time.Now()))
	defer w.turn.writingSince.Store(nil)
	return w.Writer.Write(p)
}
