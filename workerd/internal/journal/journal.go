package journal

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/pb"
)

// fileName is the journal's file in the state directory.
const fileName = "journal"

// ErrOver is returned by Finish if the lease was already settled or never begun. Its result is not
// needed.
var ErrOver = errors.New("the lease is over")

// ErrClosed is the error of every write after Close.
var ErrClosed = errors.New("the journal is closed")

// Journal is one worker's record of its leases and their results. It is safe for concurrent use.
//
// A lease is open after Begin, has a result after Finish, and is forgotten after Settle. Each change applies to the
// state in memory at once, and is appended to the file by the next flush.
type Journal struct {
	wasWhole      bool // Open has found a file without damage
	highestAtOpen uint64

	dir    string
	log    hclog.Logger
	synced func(time.Duration) // called with the duration of each flush
	sync   func(*os.File) error

	measureLog func(lease uint64) int64 // may be nil

	mu          sync.Mutex
	flushed     sync.Cond // signalled when a flush has ended
	state       *state
	provisional map[uint64]bool // leases whose stored result is from RecordExit
	pending     []byte          // encoded records of the next flush
	batch       *flushBatch     // the next flush, which will write pending
	flushing    bool
	closed      bool
	err         error // error of the last flush; if set, the next flush rewrites the whole file
	file        *os.File
	size        int64
	reservedTo  int64 // space is reserved up to this offset
	compactSize int64 // rewrite the file above this size
}

// flushBatch is one write and fsync, shared by everyone whose records are in it.
type flushBatch struct {
	done bool
	err  error
}

// Lease is a worker's right to run one attempt of a job. Its number is never reused.
type Lease struct {
	Number  uint64
	Job     uint64
	Attempt uint32
}

// Result is an attempt's outcome that the cluster has not acknowledged.
type Result struct {
	Lease   uint64
	Outcome *pb.Outcome
}

// Options are a journal's settings.
type Options struct {
	Logger hclog.Logger
	Synced func(time.Duration)  // called with the duration of each flush; may be nil
	Sync   func(*os.File) error // syncs a file's data to disk; nil: fdatasync
	// MeasureLog returns the length of a lease's log, which is stored with each of its results. It may be nil.
	MeasureLog func(lease uint64) int64
}

// Open reads the journal in a locked state directory, or creates it. It repairs what a
// crash left, and logs any damage.
func Open(dir string, o Options) (*Journal, error) {
	j := &Journal{
		dir:         dir,
		log:         o.Logger,
		synced:      o.Synced,
		sync:        o.Sync,
		measureLog:  o.MeasureLog,
		batch:       new(flushBatch),
		provisional: map[uint64]bool{},
	}
	if j.synced == nil {
		j.synced = func(time.Duration) {}
	}
	if j.sync == nil {
		j.sync = osfile.SyncData
	}
	j.flushed.L = &j.mu
	if err := j.loadFile(); err != nil {
		return nil, fmt.Errorf("open journal %q: %w", j.path(), err)
	}
	return j, nil
}

func (j *Journal) path() string { return filepath.Join(j.dir, fileName) }

// Begin records a lease. If fresh is false, the number was seen before and must not start
// again. Once the ticket's Wait has returned nil, this lease and all earlier ones are on
// disk.
func (j *Journal) Begin(l Lease) (t Ticket, fresh bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.state.hasSeen(l.Number) {
		return Ticket{}, false
	}
	r, _ := j.appendRecord(record{kind: kindSeen, lease: l.Number, job: l.Job, attempt: l.Attempt}) // only outcomes can fail to encode
	return Ticket{j, r}, true
}

// Ticket represents a record that may not be on disk yet.
type Ticket struct {
	j     *Journal
	batch *flushBatch
}

// Wait blocks until the record is on the disk.
func (t Ticket) Wait() error { return t.j.waitForFlush(t.batch) }

// RecordExit stores the outcome that a lease has if this process dies before Finish, and returns
// once it is on disk. Only the next process sees it as a result.
func (j *Journal) RecordExit(lease uint64, outcome *pb.Outcome) error {
	return j.storeResult(lease, outcome, true)
}

// Finish stores the outcome of a lease until Settle, and returns once it is on disk. Only
// the first outcome counts. If the disk fails, the result is still in [Journal.Results],
// and every later flush tries to store it again.
func (j *Journal) Finish(lease uint64, outcome *pb.Outcome) error {
	return j.storeResult(lease, outcome, false)
}

func (j *Journal) storeResult(lease uint64, outcome *pb.Outcome, isProvisional bool) error {
	var logBytes int64
	if j.measureLog != nil {
		logBytes = j.measureLog(lease)
	}
	j.mu.Lock()
	if !hasLease(j.state.open, lease) && !j.provisional[lease] {
		stored := hasLease(j.state.results, lease)
		j.mu.Unlock()
		if stored {
			return nil
		}
		return ErrOver
	}
	r, err := j.appendRecord(record{kind: kindResult, lease: lease, outcome: outcome, logBytes: logBytes})
	delete(j.provisional, lease)
	if isProvisional && err == nil {
		j.provisional[lease] = true
	}
	j.mu.Unlock()
	if err != nil {
		return err
	}
	return j.waitForFlush(r)
}

// Settle forgets a lease's result after the cluster has acknowledged or fenced it. It
// does not wait for the disk: if a crash loses the record, the result is reported once
// more, which is harmless.
func (j *Journal) Settle(leases ...uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, lease := range leases {
		delete(j.provisional, lease)
		if hasLease(j.state.open, lease) || hasLease(j.state.results, lease) {
			_, _ = j.appendRecord(record{kind: kindSettled, lease: lease}) // only outcomes can fail to encode
		}
	}
}

// Unfinished returns the leases without a result, in order. Right after Open, these are
// the ones that a restart interrupted.
func (j *Journal) Unfinished() []Lease {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.SortedFunc(maps.Values(j.state.open), func(a, b Lease) int { return cmp.Compare(a.Number, b.Number) })
}

// Results returns the results that the cluster has not acknowledged, in order of their
// leases.
func (j *Journal) Results() []Result {
	j.mu.Lock()
	defer j.mu.Unlock()
	all := make([]Result, 0, len(j.state.results))
	for lease, outcome := range j.state.results {
		if !j.provisional[lease] {
			all = append(all, Result{lease, outcome})
		}
	}
	slices.SortFunc(all, func(a, b Result) int { return cmp.Compare(a.Lease, b.Lease) })
	return all
}

// Result returns the stored outcome of a lease, or nil.
func (j *Journal) Result(lease uint64) *pb.Outcome {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.provisional[lease] {
		return nil
	}
	return j.state.results[lease]
}

// LogBytes returns how long a lease's log was at its latest result, or 0 if it has none. isKnown is false
// if the lease is settled, or was never begun.
func (j *Journal) LogBytes(lease uint64) (length int64, isKnown bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	length, hasResult := j.state.logBytes[lease]
	return length, hasResult || hasLease(j.state.open, lease)
}

// Waiting returns the number of results that the cluster has not acknowledged.
func (j *Journal) Waiting() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.state.results) - len(j.provisional)
}

// Highest returns the highest lease ever begun, or 0.
func (j *Journal) Highest() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.state.highest
}

// Err returns the error of the last flush, or nil.
func (j *Journal) Err() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.err
}

// Sync returns once everything recorded so far is on disk.
func (j *Journal) Sync() error {
	j.mu.Lock()
	idle := len(j.pending) == 0 && !j.flushing && j.err == nil
	r := j.batch
	j.mu.Unlock()
	if idle {
		return nil
	}
	return j.waitForFlush(r)
}

// Close writes what is still in memory and closes the file.
func (j *Journal) Close() error {
	err := j.Sync()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return nil
	}
	j.closed = true
	return errors.Join(err, j.file.Close())
}

// MayLackLeases reports whether the file was missing or damaged, and no higher lease has been recorded since.
func (j *Journal) MayLackLeases() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return !j.wasWhole && j.state.highest == j.highestAtOpen
}
