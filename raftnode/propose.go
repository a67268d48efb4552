package raftnode

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// maxEntriesInFlight is how many entries are in flight at once: one is replicated while the leader writes
// the next to its own disk.
const maxEntriesInFlight = 2

// Limits on waiting commands. Beyond them, proposals fail with ErrBusy.
const (
	maxQueued      = 1 << 17
	maxQueuedBytes = 64 << 20
)

type proposal struct {
	command []byte
	done    func(any, error)
}

// batch is the commands of one entry.
type batch struct {
	commands []proposal
	size     int // total size of the commands' frames
}

// proposer combines waiting commands into entries: commands that arrive while earlier entries
// are in flight share the next one.
type proposer struct {
	timeout time.Duration
	metrics *metrics

	mu       sync.Mutex
	waiting  []batch // batches for the next entries; the last batch is still filling
	count    int     // number of commands in waiting
	bytes    int
	reusable []proposal
	open     bool // true while commitProposals runs
	closed   bool

	wake  chan struct{}
	slots chan struct{} // holds one token for each entry in flight
}

// entryInFlight is an entry that Raft is committing.
type entryInFlight struct {
	batch
	apply raft.ApplyFuture
	begun time.Time
}

func newProposer(timeout time.Duration, m *metrics) *proposer {
	return &proposer{timeout: timeout, metrics: m, wake: make(chan struct{}, 1), slots: make(chan struct{}, maxEntriesInFlight)}
}

// pauseProposals returns when no entry is in flight. Proposals then wait until resume is called.
func (p *proposer) pauseProposals(ctx context.Context) (resume func(), err error) {
	held := 0
	resume = func() {
		for range held {
			<-p.slots
		}
	}
	for ; held < maxEntriesInFlight; held++ {
		select {
		case p.slots <- struct{}{}:
		case <-ctx.Done():
			resume()
			return nil, context.Cause(ctx)
		}
	}
	return resume, nil
}

// Propose commits and applies the command, and returns its result. If ctx ends first, the
// outcome is unknown.
func (n *Node) Propose(ctx context.Context, command []byte) (any, error) {
	type reply struct {
		result any
		err    error
	}
	got := make(chan reply, 1)
	n.ProposeAsync(command, func(result any, err error) { got <- reply{result, err} })
	select {
	case r := <-got:
		return r.result, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", ErrUnknownOutcome, context.Cause(ctx))
	}
}

// ProposeAsync commits and applies the command, and calls done once with its result or an
// error: from the commit goroutine, or at once if the proposal is refused. done must not block.
// Commands are applied in the order of these calls. The caller must not change the command
// before done is called.
func (n *Node) ProposeAsync(command []byte, done func(any, error)) {
	if err := n.proposer.enqueueProposal(proposal{command, done}); err != nil {
		done(nil, err)
	}
}

func (p *proposer) enqueueProposal(c proposal) error {
	if len(c.command) > MaxCommand {
		return ErrTooLarge
	}
	size := frameSize(c.command)
	p.mu.Lock()
	switch {
	case p.closed:
		p.mu.Unlock()
		return ErrClosed
	case !p.open:
		p.mu.Unlock()
		return ErrNotLeader
	case p.count >= maxQueued || p.bytes+size > maxQueuedBytes:
		p.mu.Unlock()
		return ErrBusy
	}
	p.appendToBatch(c, size)
	p.mu.Unlock()
	select {
	case p.wake <- struct{}{}:
	default:
	}
	return nil
}

func (p *proposer) appendToBatch(c proposal, size int) {
	last := len(p.waiting) - 1
	if last < 0 || p.waiting[last].size+size > maxEntry {
		p.waiting = append(p.waiting, batch{commands: p.reusable})
		p.reusable = nil
		last++
	}
	b := &p.waiting[last]
	b.commands = append(b.commands, c)
	b.size += size
	p.count++
	p.bytes += size
}

// takeBatch returns the next entry's commands, and whether more are waiting.
func (p *proposer) takeBatch() (b batch, more bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.waiting) == 0 {
		return batch{}, false
	}
	b = p.waiting[0]
	p.waiting = append(p.waiting[:0], p.waiting[1:]...)
	p.count -= len(b.commands)
	p.bytes -= b.size
	return b, len(p.waiting) > 0
}

// recycleBatch keeps an answered batch's memory for the next batch.
func (p *proposer) recycleBatch(b batch) {
	clear(b.commands)
	p.mu.Lock()
	defer p.mu.Unlock()
	if cap(b.commands) > cap(p.reusable) {
		p.reusable = b.commands[:0]
	}
}

// commitProposals commits proposals until ctx ends, and refuses those that still wait then. It returns once
// every proposal has been answered.
func (p *proposer) commitProposals(ctx context.Context, r *raft.Raft) {
	p.mu.Lock()
	p.open = true
	p.mu.Unlock()

	inFlight := make(chan entryInFlight, maxEntriesInFlight)
	settled := make(chan struct{})
	go func() {
		defer close(settled)
		for e := range inFlight {
			p.answerEntry(ctx, e)
			<-p.slots
		}
	}()
	p.commitBatches(ctx, r, inFlight)
	close(inFlight)
	<-settled

	p.mu.Lock()
	p.open = false
	p.closed = true
	waiting := p.waiting
	p.waiting = nil
	p.count = 0
	p.bytes = 0
	p.mu.Unlock()
	for _, b := range waiting {
		failBatch(b, ErrClosed)
	}
}

// commitBatches passes entries to Raft, as many at a time as there are slots.
func (p *proposer) commitBatches(ctx context.Context, r *raft.Raft, inFlight chan<- entryInFlight) {
	for more := false; ; {
		if !more {
			select {
			case <-p.wake:
			case <-ctx.Done():
				return
			}
		}
		select {
		case p.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		e := entryInFlight{begun: time.Now()}
		e.batch, more = p.takeBatch()
		if len(e.commands) > 0 && r.State() == raft.Leader {
			p.metrics.batch.Observe(float64(len(e.commands)))
			e.apply = r.ApplyLog(raft.Log{Data: encodeEntry(e.batch)}, p.timeout)
		}
		inFlight <- e
	}
}

// answerEntry waits for an entry and answers its commands.
func (p *proposer) answerEntry(ctx context.Context, e entryInFlight) {
	defer p.recycleBatch(e.batch)
	if e.apply == nil {
		failBatch(e.batch, ErrNotLeader)
		return
	}
	if err := p.awaitEntry(ctx, e); err != nil {
		p.metrics.failed.Add(float64(len(e.commands)))
		failBatch(e.batch, translateProposalError(err))
		return
	}
	p.metrics.commits.Add(float64(len(e.commands)))
	p.metrics.bytes.Add(float64(e.size))
	p.metrics.latency.Observe(time.Since(e.begun).Seconds())
	results := e.apply.Response().([]any)
	for i := range e.commands {
		e.commands[i].done(results[i], nil)
	}
	clear(results) // free the results: Raft's log cache keeps the entry, which refers to them
}

// awaitEntry returns when the entry is decided or the timeout has passed: Raft has no deadline for an
// entry that it has accepted.
func (p *proposer) awaitEntry(ctx context.Context, e entryInFlight) error {
	decided := make(chan error, 1)
	go func() { decided <- e.apply.Error() }()
	deadline := time.NewTimer(p.timeout)
	defer deadline.Stop()
	select {
	case err := <-decided:
		return err
	case <-deadline.C:
		return fmt.Errorf("no majority confirmed it within %v", p.timeout)
	case <-ctx.Done():
		return ErrClosed
	}
}

func failBatch(b batch, err error) {
	for i := range b.commands {
		b.commands[i].done(nil, err)
	}
}
