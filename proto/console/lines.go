package console

import (
	"bytes"
	"context"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

const (
	// lineEnds are the bytes that may make a program act on its input: Enter on a terminal and in a pipe, and Ctrl-D.
	lineEnds = "\r\n\x04"
	ctrlC    = 'C' - '@'

	// HeldLineNoticeDelay is how long a line waits for edits before weir tells the user, and before Ctrl-C
	// drops the line.
	HeldLineNoticeDelay = time.Second
	// A line that is blocked by an obstacle pauses between two checks: for obstaclePauseFactor times as long as a check
	// takes, and at least minObstaclePause.
	minObstaclePause    = 250 * time.Millisecond
	obstaclePauseFactor = 5
	// maxHeldBytes limits what is read ahead while a line waits.
	maxHeldBytes = 1 << 20
)

// LineGate is a reader that keeps a command's input behind the user's edits. A user who saves a file and then enters
// "make" expects make to see the saved file. So the gate passes the text of a line on at once, but holds the end of the
// line back until all edits saved so far have reached the worker. The end of the input is held back in the same way.
type LineGate struct {
	From     io.Reader
	Deliver  func(context.Context) // returns when the edits have reached the worker
	Context  context.Context       // ends with the process
	Announce func()                // is called when a line has waited for HeldLineNoticeDelay; may be nil
	HasKeys  bool                  // the input is a terminal's, so Ctrl-C drops a line that has waited that long

	// FindObstacle is set for a shell. It returns why a line must not run although Deliver has returned, or "". The
	// line waits until the result is "".
	FindObstacle func(context.Context) string
	// ReportObstacle is called when an obstacle has lasted for HeldLineNoticeDelay, and when it changes. Without HasKeys
	// nobody is there to remove it, so ReportObstacle must end the process, and the line never runs.
	ReportObstacle func(obstacle string)

	reading  chan inputChunk // gets the result of readAhead; nil if no such read is under way
	released []byte          // input that Read may return now
	held     []byte          // input after released, which may have to wait for edits
	isInLine bool            // Read has returned the text of a line, but not its end
	err      error           // of From; Read returns the error after all held input
}

type inputChunk struct {
	data []byte
	err  error
}

func (g *LineGate) Read(p []byte) (int, error) {
	for len(g.released) == 0 {
		if len(g.held) == 0 && g.err == nil {
			g.addChunk(g.awaitChunk(p))
			continue
		}
		lineEnd := bytes.IndexAny(g.held, lineEnds)
		// A shell would run the text of a blocked line if its input then ended.
		holdsText := g.FindObstacle != nil && !g.HasKeys
		switch {
		case lineEnd < 0 && g.err == nil:
			g.released = g.held
			g.held = nil
		case lineEnd > 0 && !holdsText: // the line's text goes first, so that the terminal echoes it during the wait
			g.released = g.held[:lineEnd]
			g.held = g.held[lineEnd:]
		case !g.awaitDelivery():
			return 0, ErrClosed
		case len(g.released) == 0 && len(g.held) == 0 && g.err != nil:
			return 0, g.err
		}
	}
	n := copy(p, g.released)
	g.released = g.released[n:]
	if n > 0 {
		g.isInLine = strings.IndexByte(lineEnds, p[n-1]) < 0
	}
	return n, nil
}

// awaitChunk returns the next input: the result of readAhead if that is under way, or else a new read into buffer.
func (g *LineGate) awaitChunk(buffer []byte) inputChunk {
	if g.reading != nil {
		return <-g.reading
	}
	n, err := g.From.Read(buffer)
	return inputChunk{buffer[:n], err}
}

func (g *LineGate) addChunk(c inputChunk) {
	g.reading = nil
	g.held = append(g.held, c.data...)
	g.err = c.err
}

// readAhead returns a channel for the next input, or nil if the input has ended or too much is held. Reading on while
// a line waits keeps Ctrl-C and ~. working, and lets one delivery of edits cover many lines of a pipe.
func (g *LineGate) readAhead() <-chan inputChunk {
	if g.reading == nil && g.err == nil && len(g.held) < maxHeldBytes {
		reading := make(chan inputChunk, 1)
		g.reading = reading
		go func() { // like every Read of the input, this goroutine may outlast the command
			buffer := make([]byte, maxFrameBytes)
			n, err := g.From.Read(buffer)
			reading <- inputChunk{buffer[:n], err}
		}()
	}
	return g.reading
}

// awaitDelivery waits for the edits, and then releases the input that was held at the time of the call. If the wait is
// long, Ctrl-C drops the held input, as a terminal drops the lines that no program has read. The result is false if the
// command has ended.
func (g *LineGate) awaitDelivery() bool {
	covered := len(g.held)
	hasLine := covered > 0 || g.isInLine // otherwise only the end of the input waits
	waiting, endWait := context.WithCancel(g.Context)
	defer endWait()
	var isBlocked atomic.Bool
	delivered := make(chan struct{})
	go func() { // Deliver returns when the context ends
		defer close(delivered)
		g.Deliver(g.Context)
		if hasLine && g.FindObstacle != nil {
			g.awaitNoObstacle(waiting, &isBlocked)
		}
	}()
	late := time.After(HeldLineNoticeDelay)
	for mayDrop := false; ; {
		select {
		case <-delivered:
			g.released = g.held[:covered]
			g.held = g.held[covered:]
			return g.Context.Err() == nil
		case <-late:
			mayDrop = g.HasKeys
			if g.Announce != nil && !isBlocked.Load() {
				g.Announce()
			}
		case c := <-g.readAhead():
			g.addChunk(c)
		}
		if !mayDrop {
			continue
		}
		if last := bytes.LastIndexByte(g.held, ctrlC); last >= 0 {
			g.released = []byte{ctrlC}
			g.held = g.held[last+1:]
			return true
		}
	}
}

// awaitNoObstacle returns when there is no obstacle, or waiting ends. It sets isBlocked once it has found one. An
// obstacle that goes away at once, such as the temporary file of a save, is not reported.
func (g *LineGate) awaitNoObstacle(waiting context.Context, isBlocked *atomic.Bool) {
	reportAt := time.Now().Add(HeldLineNoticeDelay)
	reported := ""
	for {
		checkedAt := time.Now()
		obstacle := g.FindObstacle(g.Context) // not waiting, whose end would break a delivery off
		if obstacle == "" || waiting.Err() != nil {
			return
		}
		isBlocked.Store(true)
		if obstacle != reported && !checkedAt.Before(reportAt) {
			reported = obstacle
			g.ReportObstacle(obstacle)
			if !g.HasKeys {
				<-waiting.Done()
			}
		}
		if retry.Sleep(waiting, max(minObstaclePause, obstaclePauseFactor*time.Since(checkedAt))) != nil {
			return
		}
	}
}

// DescribeObstacle tells the user what an obstacle means for the line.
func DescribeObstacle(obstacle string, hasKeys bool) string {
	if hasKeys {
		return "your line waits, since " + obstacle + "; Ctrl-C drops the line"
	}
	return "a line did not run, since " + obstacle
}
