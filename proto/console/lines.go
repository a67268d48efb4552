package console

import (
	"bytes"
	"context"
	"io"
	"time"
)

const (
	// lineEnds may make a program run what it has read: Enter on a terminal and in a pipe, and Ctrl-D.
	lineEnds = "\r\n\x04"
	ctrlC    = 'C' - '@'

	// HeldLineNoticeDelay is how long a line waits for edits before weir says so, and before Ctrl-C drops it.
	HeldLineNoticeDelay = time.Second
	// maxHeldBytes limits what is read ahead while a line waits.
	maxHeldBytes = 1 << 20
)

// LineGate passes input on, but holds each end of a line back until the edits that were saved before it have arrived.
// The end of the input counts as one.
type LineGate struct {
	From     io.Reader
	Deliver  func(context.Context) // returns when the edits have arrived
	Context  context.Context       // ends with the process
	Announce func()                // is called when a line has waited long; may be nil
	HasKeys  bool                  // the input is a terminal's, so Ctrl-C drops such a line

	reading chan inputChunk // nil: no Read is under way
	free    []byte          // may be passed on
	held    []byte
	err     error // follows held
}

type inputChunk struct {
	data []byte
	err  error
}

func (g *LineGate) Read(p []byte) (int, error) {
	for len(g.free) == 0 {
		if len(g.held) == 0 && g.err == nil {
			g.addChunk(g.awaitChunk(p))
			continue
		}
		before := bytes.IndexAny(g.held, lineEnds)
		switch {
		case before < 0 && g.err == nil:
			g.free, g.held = g.held, nil
		case before > 0: // so that it is echoed meanwhile
			g.free, g.held = g.held[:before], g.held[before:]
		case !g.awaitDelivery():
			return 0, ErrClosed
		case len(g.free) == 0 && len(g.held) == 0 && g.err != nil:
			return 0, g.err
		}
	}
	n := copy(p, g.free)
	g.free = g.free[n:]
	return n, nil
}

// awaitChunk reads into a buffer, unless a Read is under way already.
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

// readAhead returns a channel for the next input, or nil if none may be read. Reading on while a line waits lets
// Ctrl-C and ~. work, and one delivery cover many lines of a pipe.
func (g *LineGate) readAhead() <-chan inputChunk {
	if g.reading == nil && g.err == nil && len(g.held) < maxHeldBytes {
		reading := make(chan inputChunk, 1)
		g.reading = reading
		go func() { // like every Read of the input, it may outlast the command
			buffer := make([]byte, maxFrameBytes)
			n, err := g.From.Read(buffer)
			reading <- inputChunk{buffer[:n], err}
		}()
	}
	return g.reading
}

// awaitDelivery frees what is held now, once the edits have arrived. If that takes long, Ctrl-C drops it, as a
// terminal drops the lines that no program has read. It returns false if the command has ended.
func (g *LineGate) awaitDelivery() bool {
	covered := len(g.held)
	delivered := make(chan struct{})
	go func() { // it ends with the context
		defer close(delivered)
		g.Deliver(g.Context)
	}()
	late := time.NewTimer(HeldLineNoticeDelay)
	defer late.Stop()
	for mayDrop := false; ; {
		select {
		case <-delivered:
			g.free, g.held = g.held[:covered], g.held[covered:]
			return g.Context.Err() == nil
		case <-late.C:
			mayDrop = g.HasKeys
			if g.Announce != nil {
				g.Announce()
			}
		case c := <-g.readAhead():
			g.addChunk(c)
		}
		if !mayDrop {
			continue
		}
		if last := bytes.LastIndexByte(g.held, ctrlC); last >= 0 {
			g.free, g.held = []byte{ctrlC}, g.held[last+1:]
			return true
		}
	}
}
