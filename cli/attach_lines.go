package cli

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/weirbuild/weir/proto/console"
)

const (
	// lineEnds may make a program run what it has read: Enter on a terminal and in a pipe, and Ctrl-D.
	lineEnds = "\r\n\x04"
	ctrlC    = 'C' - '@'

	// heldLineNoticeDelay is how long a line waits for edits before weir says so, and before Ctrl-C drops it.
	heldLineNoticeDelay = time.Second
	// maxHeldKeys limits what is read ahead while a line waits.
	maxHeldKeys = 1 << 20
)

// lineGate passes input on, but holds each end of a line back until the edits that were saved before it have arrived.
// The end of the input counts as one.
type lineGate struct {
	from    io.Reader
	deliver func(context.Context)
	ctx     context.Context
	// announce is set for the keys of a terminal. They are read on while a line waits, so that Ctrl-C and ~. work.
	announce func()

	reading chan inputChunk // nil: no Read is under way
	free    []byte          // may be passed on
	held    []byte
	err     error // follows held
}

type inputChunk struct {
	data []byte
	err  error
}

func (g *lineGate) Read(p []byte) (int, error) {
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
			return 0, console.ErrClosed
		case len(g.free) == 0 && len(g.held) == 0 && g.err != nil:
			return 0, g.err
		}
	}
	n := copy(p, g.free)
	g.free = g.free[n:]
	return n, nil
}

// awaitChunk reads into a buffer, unless a Read is under way already.
func (g *lineGate) awaitChunk(buffer []byte) inputChunk {
	if g.reading != nil {
		return <-g.reading
	}
	n, err := g.from.Read(buffer)
	return inputChunk{buffer[:n], err}
}

func (g *lineGate) addChunk(c inputChunk) {
	g.reading = nil
	g.held = append(g.held, c.data...)
	g.err = c.err
}

// readAhead returns a channel for the next keys, or nil if none may be read.
func (g *lineGate) readAhead() <-chan inputChunk {
	if g.reading == nil && g.err == nil && len(g.held) < maxHeldKeys {
		reading := make(chan inputChunk, 1)
		g.reading = reading
		go func() { // like every Read of the input, it may outlast the command
			buffer := make([]byte, 4096)
			n, err := g.from.Read(buffer)
			reading <- inputChunk{buffer[:n], err}
		}()
	}
	return g.reading
}

// awaitDelivery frees what is held now, once the edits have arrived. If that takes long, Ctrl-C drops it, as a
// terminal drops the lines that no program has read. It returns false if the command has ended.
func (g *lineGate) awaitDelivery() bool {
	covered := len(g.held)
	delivered := make(chan struct{})
	go func() { // Follower.Close waits for it
		defer close(delivered)
		g.deliver(g.ctx)
	}()
	late := time.NewTimer(heldLineNoticeDelay)
	defer late.Stop()
	var keys <-chan inputChunk
	for {
		select {
		case <-delivered:
			g.free, g.held = g.held[:covered], g.held[covered:]
			return g.ctx.Err() == nil
		case <-late.C:
			if g.announce == nil {
				continue
			}
			g.announce()
		case c := <-keys:
			g.addChunk(c)
		}
		if last := bytes.LastIndexByte(g.held, ctrlC); last >= 0 {
			g.free, g.held = []byte{ctrlC}, g.held[last+1:]
			return true
		}
		keys = g.readAhead()
	}
}
