//go:build linux

package chaostest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// stopLimit is how long a cancelled build may go on. A worker that is cut off must first return. If several are cut off
	// with over a third of their pool's leases, those last three lease times, because two leaders in turn suspect their own links.
	stopLimit = 4 * soakLeaseTTL
	// buildTime is how long each build waits for the ledger's answer.
	buildTime      = time.Second
	brokenExitCode = 3
	archiveBytes   = 16 << 10

	stopsWithLock = "cancelled builds seen to stop while git held a lock"
)

// ledger is a soak's account outside weir. Builds report to it while they run, and clients when they have a result.
type ledger struct {
	w        *world
	waiting  atomic.Int64    // builds that wait in holdStep
	finished atomic.Int64    // builds that have run to their end
	inBursts atomic.Int64    // unfinished builds of bursts
	running  chan *soakBuild // see awaitBurst
	locking  chan *soakBuild // see awaitLock

	mu         sync.Mutex
	builds     map[string]*soakBuild
	counts     map[string]int
	cached     map[cachedArchive]time.Time // since when a worker's download cache has had an archive
	lostWorker string                      // the worker that the latest fault has killed, or cut off for longer than its leases
}

type cachedArchive struct{ worker, archive string }

// soakBuild is a build, and what its client must see.
type soakBuild struct {
	name, kind string
	isBroken   bool
	submitted  time.Time
	cancelled  chan struct{}
	runs       atomic.Int64
	ranOn      string // the address of the worker that has last run it; guarded by the ledger's lock

	// The build's lane sets these before it submits the build.
	archive    string // what it downloads; "": nothing
	firstLines string // a part of its log
	wantResult string // its last line, and its artifact
}

// soakResult is what a client has learned about a build.
type soakResult struct {
	failure  string // "": it has succeeded
	log      string
	worker   string // of its last attempt
	attempts int
	// isExcusable means that the manual allows this result if the build's worker was lost.
	isExcusable bool
}

func newLedger(w *world) *ledger {
	return &ledger{w: w, running: make(chan *soakBuild), locking: make(chan *soakBuild), builds: map[string]*soakBuild{}, counts: map[string]int{}, cached: map[cachedArchive]time.Time{}}
}

func (l *ledger) addBuild(kind string, isBroken bool) *soakBuild {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := &soakBuild{name: fmt.Sprint(kind, "-", len(l.builds)), kind: kind, isBroken: isBroken, submitted: time.Now(), cancelled: make(chan struct{})}
	l.builds[b.name] = b
	return b
}

// finishScript returns the last commands of a build. They report to the ledger, and print and store what the shell
// makes of words, which must be want.
func (b *soakBuild) finishScript(words, want string) string {
	b.wantResult = fmt.Sprintf("result of %s: %s\n", b.name, want)
	code := 0
	if b.isBroken {
		code = brokenExitCode
	}
	return fmt.Sprintf("busybox wget -qO- %s/runs/%s && echo result of %[2]s: %s | tee out && exit %d", outsideURL, b.name, words, code)
}

func (l *ledger) addCount(what string, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts[what] += n
}

func (l *ledger) readCount(what string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[what]
}

func (l *ledger) setLostWorker(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lostWorker = name
}

func (l *ledger) isLost(worker string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return worker != "" && worker == l.lostWorker
}

// forgetDownloads allows a worker whose disk was wiped to download everything again.
func (l *ledger) forgetDownloads(worker string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.cached, func(key cachedArchive, _ time.Time) bool { return key.worker == address[worker] })
}

// awaitBurst waits until a build of a kind runs its last step, while many more of its burst are to come.
func (l *ledger) awaitBurst(ctx context.Context, kind string) error {
	for {
		select {
		case b := <-l.running:
			if b.kind == kind && l.inBursts.Load() >= burstSize/4 {
				return nil
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// offerBuild passes a build to whoever waits on the channel now.
func offerBuild(to chan<- *soakBuild, b *soakBuild) {
	select {
	case to <- b:
	default:
	}
}

// findCaller returns the build that has sent a request. The caller holds l.mu.
func (l *ledger) findCaller(r *http.Request) (*soakBuild, cachedArchive) {
	b := l.builds[r.PathValue("build")]
	worker, _, _ := net.SplitHostPort(r.RemoteAddr) // the server has formatted it
	return b, cachedArchive{worker, b.archive}
}

func (l *ledger) serveArchive(w http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, key := l.findCaller(r)
	l.counts["downloads"]++
	if since, ok := l.cached[key]; ok && since.Before(b.submitted) {
		const lost = "downloads that a cache has lost"
		l.counts[lost]++
		if l.counts[lost] == 1 { // Hundreds of these would end the run before it finds anything else.
			l.w.fail("the cache of worker %s has lost %s, which %s downloads again", key.worker, key.archive, b.name)
		}
	}
	fmt.Fprintf(w, "%*s", archiveBytes, b.archive)
}

func (l *ledger) serveRun(_ http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	b, key := l.findCaller(r)
	if _, ok := l.cached[key]; !ok {
		l.cached[key] = time.Now()
	}
	lostWorker, ranOn := l.lostWorker, b.ranOn
	b.ranOn = key.worker
	l.mu.Unlock()
	switch {
	case b.runs.Add(1) == 1:
	case b.kind != deploymentKind && ranOn == address[lostWorker]:
		l.recordExcuse(b, lostWorker, "runs again")
	default:
		l.w.fail("%s %s has run at %s, and runs again at %s", formatNow(), b.name, ranOn, key.worker)
	}
	offerBuild(l.running, b)
	l.holdStep(r, b, "cancelled builds seen to stop")
}

// serveLock is called by a hook of git, which has locked a ref in a cache.
func (l *ledger) serveLock(_ http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	b, _ := l.findCaller(r)
	l.mu.Unlock()
	offerBuild(l.locking, b)
	l.holdStep(r, b, stopsWithLock)
}

// awaitLock returns the next build in which git takes a lock, or nil if none does so soon.
func (l *ledger) awaitLock() *soakBuild {
	select {
	case b := <-l.locking:
		return b
	case <-time.After(15 * time.Second):
		return nil
	}
}

// holdStep never answers a cancelled build, so only weir can end it. Its connection closes when its process dies.
func (l *ledger) holdStep(r *http.Request, b *soakBuild, countOfStops string) {
	l.waiting.Add(1)
	defer l.waiting.Add(-1)
	select {
	case <-time.After(buildTime):
		return
	case <-b.cancelled:
	}
	select {
	case <-r.Context().Done():
		l.addCount(countOfStops, 1)
	case <-time.After(stopLimit):
		l.w.fail("%s still runs %v after it was cancelled", b.name, stopLimit)
	}
}

func (l *ledger) recordExcuse(b *soakBuild, lostWorker, what string) {
	l.addCount(b.kind+": excused by a lost worker", 1)
	l.w.t.Logf("%s excused, because %s was lost: %s %s", formatNow(), lostWorker, b.name, what)
}

func (l *ledger) awaitCancelled() {
	for tick := time.Tick(100 * time.Millisecond); l.waiting.Load() > 0; {
		<-tick
	}
}

// successLine also names the failure of an earlier attempt, if the job has left a worker that lacked access to a server.
var successLine = regexp.MustCompile(`Job succeeded(, but .*)?\n`)

// findFault returns what is wrong with the result of a build that was not cancelled, or "".
func (b *soakBuild) findFault(r soakResult) string {
	_, rest, hasFirstLines := strings.Cut(r.log, b.firstLines)
	_, end, hasResult := strings.Cut(rest, "\n"+b.wantResult)
	switch {
	case b.isBroken && r.failure == "":
		return "is broken, but has succeeded"
	case !b.isBroken && r.failure != "":
		return "is sound, but has failed"
	case !hasFirstLines || !hasResult:
		return "lacks a part of its log"
	case !b.isBroken && !successLine.MatchString(end), b.isBroken && !strings.Contains(end, "Job failed"):
		return "lacks the end of its log"
	case b.runs.Load() == 0:
		return "has a result, but has never run"
	}
	return ""
}

func (l *ledger) judgeResult(b *soakBuild, r soakResult) {
	l.addCount("OBuilder steps from the cache", strings.Count(r.log, "---> using "))
	l.addCount("OBuilder steps that ran", strings.Count(r.log, "---> saved as "))
	if r.attempts > 1 {
		l.addCount(b.kind+": had several attempts", 1)
	}
	switch fault := b.findFault(r); {
	case fault == "" && b.isBroken:
		l.finished.Add(1)
		l.addCount(b.kind+": broken, and failed", 1)
	case fault == "":
		l.finished.Add(1)
		l.addCount(b.kind+": succeeded", 1)
	case syncs.IsClosed(b.cancelled) && strings.Contains(strings.ToLower(r.failure), "cancel"):
		l.addCount(b.kind+": cancelled", 1)
	case r.isExcusable && l.isLost(r.worker):
		l.recordExcuse(b, r.worker, fault+": "+r.failure)
	default:
		l.w.fail("%s %s %s: %s\n%s", formatNow(), b.name, fault, r.failure, r.log[max(0, len(r.log)-600):])
	}
}

func (l *ledger) judgeUnfetchableJob(b *soakBuild, j *pb.Job) {
	l.addCount(b.kind+": attempts", len(j.Attempts))
	worker := lastAttempt(j).GetWorker()
	switch {
	case b.runs.Load() > 0 || j.Outcome.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED:
		l.w.fail("%s %s cannot be fetched, but has run: job %d: %v", formatNow(), b.name, j.Id, j.Attempts)
	case j.Outcome.Kind == pb.OutcomeKind_OUTCOME_FAILED:
		l.addCount(b.kind+": failed", 1)
	case l.isLost(worker):
		l.recordExcuse(b, worker, fmt.Sprintf("has lost its last attempt: job %d: %v", j.Id, j.Outcome))
	default:
		l.w.fail("%s %s must fail, but has ended otherwise: job %d: %v, after %v", formatNow(), b.name, j.Id, j.Outcome, j.Attempts)
	}
}

func (l *ledger) logCounts() {
	l.mu.Lock()
	defer l.mu.Unlock()
	var table strings.Builder
	for _, what := range slices.Sorted(maps.Keys(l.counts)) {
		fmt.Fprintf(&table, "\n%7d %s", l.counts[what], what)
	}
	l.w.t.Log(table.String())
}
