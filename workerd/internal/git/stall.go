package git

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// While a server prepares a pack, it sends five bytes every few seconds, and a proxy may hold
// even those back. Git's own limit on slow transfers cannot tell that from a dead server, and
// exists only for HTTP. So the worker watches for signs of life itself.
const (
	// defaultStallTimeout is how long a server may send nothing at all. It doubles with each try.
	defaultStallTimeout = 3 * time.Minute
	maxStalls           = 3
)

// contactServer runs a git command that talks to the clone's server. It ends the command with an
// *outage.Error if the server has died.
func (c *clone) contactServer(ctx context.Context, cmd command) (output string, ok bool, err error) {
	if cmd.trace == nil {
		if cmd.trace, err = c.newTraceFile(); err != nil {
			return "", false, err
		}
		defer closeTraceFile(cmd.trace)
	}
	cmd.ssh = usesSSH(c.url)
	cmd.env = append(cmd.env, "GIT_TRACE_PACKET="+nameTraceFile(cmd.trace))
	return c.runWatched(ctx, cmd, c.serverName(), "objects")
}

// runWatched runs a command that has a trace and downloads to a directory of the clone, until the server
// has been silent for too long.
func (c *clone) runWatched(ctx context.Context, cmd command, server, downloads string) (output string, ok bool, err error) {
	if err := c.guardPublicMark(&cmd); err != nil {
		return "", false, err
	}
	turn := cmd.turn
	if cmd.ssh && turn == nil {
		if turn, err = c.awaitLoginTurn(ctx); err != nil {
			return "", false, err
		}
	}
	watched, stop := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	if turn != nil {
		watcher.Go(func() { turn.endAfterLogin(watched, cmd.trace) })
	}
	watcher.Go(func() { stop(c.watchServer(watched, cmd.trace, server, downloads)) })
	output, ok, err = c.runGit(watched, cmd)
	stop(nil)
	watcher.Wait()
	if err == nil && !ok {
		output = c.explainProxy(ctx, output)
	}
	return output, ok, err
}

// watchServer returns when ctx ends, or with the reason to give up on the server. Git traces all
// packets before the pack, and writes the pack to the clone.
func (c *clone) watchServer(ctx context.Context, trace *os.File, server, downloads string) error {
	tick := time.Tick(c.stallTimeout / 20)
	received := int64(0)
	lastSign := time.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
		stored, _ := diskUsage(ctx, filepath.Join(c.bare, downloads)) // an error counts as no progress
		traced, end := readEnd(trace)
		if stored+traced != received || bytes.Contains(end, []byte("sideband< 0000")) { // git may take long to index a complete pack
			received = stored + traced
			lastSign = time.Now()
		}
		limit := c.stallTimeout << c.stalls
		if traced == int64(len(end)) && !bytes.Contains(end, []byte("< ")) {
			limit /= 3 // the server has sent nothing at all yet
		}
		if silence := time.Since(lastSign); silence >= limit {
			err := fmt.Errorf("it sent nothing for %v", silence.Round(time.Second))
			c.stalls++
			if c.stalls == maxStalls {
				return fmt.Errorf("%s accepts requests, but %w", server, err)
			}
			return &outage.Error{Service: server, Err: err}
		}
	}
}

// readEnd returns the size of a file and its last bytes, or nothing if it cannot be read.
func readEnd(f *os.File) (size int64, end []byte) {
	info, err := f.Stat()
	if err != nil {
		return 0, nil
	}
	end = make([]byte, min(info.Size(), 1024))
	n, _ := f.ReadAt(end, info.Size()-int64(len(end)))
	return info.Size(), end[:n]
}
