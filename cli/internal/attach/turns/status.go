package turns

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// Each command has a file with its status, and locks a second file to show that its process exists. It renews
// the first file's time at each heartbeat, so that an old time shows a suspended process.

const (
	heartbeatInterval = 250 * time.Millisecond
	// silenceLimit is how long a command may miss its heartbeats before it counts as suspended.
	silenceLimit = 4 * time.Second
	// queueDelay is how long a job must be queued to count as such. Most are granted within a moment.
	queueDelay = time.Second

	statusSuffix = ".status"
	aliveSuffix  = ".alive"
)

type phase string

const (
	waiting  phase = "waiting"  // for its turn
	starting phase = "starting" // it has the turn
	running  phase = "running"
	ending   phase = "ending" // the job has ended, and its changes are being written back
)

// status is what a command tells the others.
type status struct {
	Process int    `json:"process"`
	Job     uint64 `json:"job,omitempty"`
	Phase   phase  `json:"phase"`
	Needs   Needs  `json:"needs"`

	IsSpare   bool `json:"spare,omitempty"`   // it uses the spare workspace
	IsQueued  bool `json:"queued,omitempty"`  // its job waits for a worker
	IsBlocked bool `json:"blocked,omitempty"` // nobody reads its output
	// MayBuild means that the main workspace has missed the command, unless its client finds out otherwise.
	MayBuild bool `json:"may_build,omitempty"`
}

// peer is another command.
type peer struct {
	status
	file     string // without a suffix
	isSilent bool
}

func (p peer) String() string {
	if p.Job != 0 {
		return fmt.Sprintf("job %d", p.Job)
	}
	return fmt.Sprintf("the weir with process id %d", p.Process)
}

// isStuck reports whether the command may never go on by itself. The reader of its output may be the very
// command that waits.
func (p peer) isStuck() bool { return p.isSilent || p.IsBlocked }

// listPeers returns the other commands. It removes the files of those that were killed, except for the
// ones in lost, which may have built something in the spare workspace.
func (t *Turn) listPeers(ctx context.Context) (peers, lost []peer) {
	entries, _ := os.ReadDir(t.dir) // without the directory, there are no others
	for _, entry := range entries {
		name, isAlive := strings.CutSuffix(entry.Name(), aliveSuffix)
		p := peer{file: filepath.Join(t.dir, name)}
		if !isAlive || !strings.HasPrefix(name, t.prefix) || p.file == t.file {
			continue
		}
		// With a shared lock, two commands that look at once do not take each other for the owner.
		unlock, err := osfile.Lock(ctx, p.file+aliveSuffix, osfile.Shared, func() error { return osfile.ErrBusy })
		hasStatus := p.readStatus()
		if errors.Is(err, osfile.ErrBusy) && hasStatus {
			peers = append(peers, p)
		}
		if err != nil {
			continue
		}
		if p.MayBuild {
			lost = append(lost, p)
		} else {
			removeFiles(p.file)
		}
		unlock()
	}
	return peers, lost
}

func (p *peer) readStatus() bool {
	info, err := os.Stat(p.file + statusSuffix)
	if err != nil {
		return false
	}
	p.isSilent = time.Since(info.ModTime()).Abs() > silenceLimit
	text, err := os.ReadFile(p.file + statusSuffix)
	return err == nil && json.Unmarshal(text, &p.status) == nil
}

func removeFiles(file string) {
	_ = os.Remove(file + statusSuffix) // the next command tries again
	_ = os.Remove(file + aliveSuffix)
}

// change changes the command's status, and publishes it.
func (t *Turn) change(apply func(*status)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	apply(&t.status)
	if t.file == "" || t.isClosed {
		return
	}
	t.status.IsQueued = !t.queuedAt.IsZero() && time.Since(t.queuedAt) > queueDelay
	writingSince := t.writingSince.Load()
	t.status.IsBlocked = writingSince != nil && time.Since(*writingSince) > heartbeatInterval
	text, _ := json.Marshal(t.status) // it has only plain fields
	if !slices.Equal(text, t.published) && osfile.ReplaceFile(t.file+statusSuffix, text) == nil {
		t.published = text
	}
	now := time.Now()
	_ = os.Chtimes(t.file+statusSuffix, now, now) // after an error, the others stop waiting for this command
}

func (t *Turn) sendHeartbeats(ctx context.Context) {
	for tick := time.Tick(heartbeatInterval); ; {
		select {
		case <-tick:
			t.change(func(*status) {})
		case <-ctx.Done():
			return
		}
	}
}
