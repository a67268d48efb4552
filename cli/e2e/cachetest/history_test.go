//go:build linux

package cachetest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// history runs a random sequence of builds on a cluster. The sequence depends only on the seed.
type history struct {
	*cluster
	random *rand.Rand
	// next is the plan for the next ordinary job. Steps update it, and modify copies of it for
	// unusual jobs.
	next      plan
	revisions []revision // the revisions built so far, oldest first
	played    []*job
	commands  sync.WaitGroup
	// inputs holds the ids of the jobs whose artifacts serve as inputs, indexed by the digit in the
	// artifact.
	inputs  [3]string
	uploads map[string]*workingTree // the directory to upload, by image name

	cleanResults map[build]string
	kept         map[cacheID]*keptDirectory
	// comparisons counts how often the compiled units were compared. Its keys are onSameWorker and
	// onNewWorker.
	comparisons map[string]int
}

// steps lists the kinds of step in a history. Each round runs all of them in a new order, so that
// even a short history covers every kind.
var steps = []func(*history){
	(*history).playEdits,
	(*history).playBranches,
	(*history).playMovingMain,
	(*history).playThreeSteps,
	(*history).playNewWorker,
	(*history).playOtherWorker,
	(*history).playOtherInput,
	(*history).playOtherSource,
	(*history).playOtherImage,
	(*history).playBrokenCommit,
	(*history).playFailure,
	(*history).playCancellation,
	(*history).playOverlap,
	(*history).playWrongClock,
	(*history).playPatch,
	(*history).playStaleGeneratedFile,
}

func playHistory(t *testing.T, s setting) {
	h := &history{
		cluster: startCluster(t, s), random: rand.New(rand.NewPCG(*seed, 0)), revisions: []revision{firstRevision},
		uploads: map[string]*workingTree{}, cleanResults: map[build]string{}, kept: map[cacheID]*keptDirectory{}, comparisons: map[string]int{},
	}
	t.Cleanup(func() {
		h.commands.Wait() // the commands were killed when the test's context ended
		if t.Failed() {
			h.printHistory()
		}
	})
	h.makeInputs()
	h.next.revision = firstRevision
	h.runJob(h.next)
	h.runJob(h.next)
	h.playNewWorker()
	if !testenv.IsShrunk(t) {
		h.playBranches()
	}
	for len(h.played) < s.jobs {
		for _, i := range h.random.Perm(len(steps)) {
			if len(h.played) < s.jobs {
				steps[i](h)
			}
		}
	}
	t.Logf("%d results compared; compiled units compared %d times on %s and %d times on %s",
		len(h.played), h.comparisons[onSameWorker], onSameWorker, h.comparisons[onNewWorker], onNewWorker)
}

func (h *history) printHistory() {
	out := h.t.Output()
	fmt.Fprintf(out, "the history of -run '^%s$' -seed %d -jobs %d:\n", strings.ReplaceAll(h.t.Name(), "/", "$/^"), *seed, h.jobs)
	for _, j := range h.played {
		fmt.Fprintf(out, "job %s on %s: %v; compiled %v\n", j.id, j.ranOn.Name, j.plan, h.tool.findCompiledUnits(j.readLog()))
	}
}

func (h *history) runJob(p plan) {
	h.t.Helper()
	h.checkJob(h.startJob(p))
}

// moveRevision picks the next revision at random: the current one, a recent one, or a new edit. It
// returns the plan for the next job.
func (h *history) moveRevision() plan {
	switch h.random.IntN(5) {
	case 0:
	case 1:
		h.next.revision = h.revisions[len(h.revisions)-1-h.random.IntN(min(8, len(h.revisions)))]
	default:
		h.next.revision = h.next.revision.withEdit(h.random)
		h.revisions = append(h.revisions, h.next.revision)
	}
	return h.next
}

func (h *history) playEdits() {
	for range 3 {
		h.runJob(h.moveRevision())
	}
}

// playBranches builds on two branches in turn, with some failures, and then on main.
func (h *history) playBranches() {
	for _, branch := range []string{"a", "b", "a", ""} {
		p := h.moveRevision()
		p.branch = branch
		if branch != "" && h.random.IntN(4) == 0 {
			p.ending = endFailed
		}
		h.runJob(p)
	}
}

func (h *history) playNewWorker() {
	h.replaceWorker(h.next.worker, h.random.IntN(4) > 0)
	h.runJob(h.moveRevision())
}

// playOtherWorker runs the next job on the other worker, without waiting for the previous worker to
// save its cache.
func (h *history) playOtherWorker() {
	h.next.worker = 1 - h.next.worker
	h.runJob(h.moveRevision())
}

func (h *history) playOtherInput() {
	for range 2 {
		h.next.input = (h.next.input + 1 + h.random.IntN(len(h.inputs)-1)) % len(h.inputs)
		h.runJob(h.next)
	}
}

func (h *history) playOtherSource() {
	h.next.isUpload = !h.next.isUpload
	h.runJob(h.moveRevision())
	h.runJob(h.moveRevision())
}

// playOtherImage builds in both images and on the host, in random order. Later jobs use whichever
// came last.
func (h *history) playOtherImage() {
	if h.registry == "" {
		return
	}
	places := append([]string{""}, imageNames...)
	for _, i := range h.random.Perm(len(places)) {
		h.next.image = places[i]
		h.runJob(h.moveRevision())
	}
}

// runVariant runs a job whose plan is modified by vary, and then an ordinary job that starts from
// the resulting cache.
func (h *history) runVariant(vary func(*plan)) {
	h.t.Helper()
	p := h.moveRevision()
	vary(&p)
	h.runJob(p)
	h.runJob(h.moveRevision())
}

func (h *history) playBrokenCommit() { h.runVariant(func(p *plan) { p.revision.broken = true }) }

func (h *history) playFailure() { h.runVariant(func(p *plan) { p.ending = endFailed }) }

func (h *history) playPatch() {
	h.runVariant(func(p *plan) { p.patch = pickOtherDigit(h.random, p.revision.common) })
}

// playWrongClock runs a job that dates its outputs in the future or, less often, in the past.
// Sometimes the next job then edits a source file before it builds.
func (h *history) playWrongClock() {
	p := h.moveRevision()
	p.clock = []time.Duration{5 * time.Second, time.Hour, 48 * time.Hour, -time.Hour}[h.random.IntN(4)]
	h.runJob(p)
	if h.random.IntN(3) == 0 {
		h.playPatch()
	} else {
		h.runJob(h.moveRevision())
	}
}

// playStaleGeneratedFile twice uploads a tracked file that is older than its template.
func (h *history) playStaleGeneratedFile() {
	if !h.tool.isMake {
		return
	}
	template := pickOtherDigit(h.random, h.next.revision.common)
	for range 2 {
		p := h.moveRevision()
		p.isUpload, p.template = true, template
		h.runJob(p)
	}
}

var halfWrittenLine = regexp.MustCompile(`(?m)^outputs: half written`)

// playCancellation cancels a job. Sometimes a second job runs first, while the job to be cancelled
// still holds the cache.
func (h *history) playCancellation() {
	p := h.moveRevision()
	p.ending = endCancelled
	cancelled := h.startJob(p)
	h.waitForOutput(cancelled, halfWrittenLine)
	if h.random.IntN(2) == 0 {
		other := h.moveRevision()
		other.overlaps = true
		h.runJob(other)
	}
	testenv.Must(h.t, cancelled.cmd.Process.Signal(os.Interrupt))
	h.checkJob(cancelled)
	h.runJob(h.moveRevision())
}

// playOverlap submits jobs of different lengths at once: sometimes more than a worker has slots.
func (h *history) playOverlap() {
	var jobs []*job
	for range 2 + h.random.IntN(3) {
		p := h.moveRevision()
		p.overlaps, p.pause = true, time.Duration(h.random.IntN(4))*100*time.Millisecond
		if h.random.IntN(4) == 0 {
			p.worker = 1 - p.worker
		}
		p.branch = []string{"", "", "a", "b"}[h.random.IntN(4)]
		if h.random.IntN(5) == 0 {
			p.ending = endFailed
		}
		jobs = append(jobs, h.startJob(p))
	}
	for _, j := range jobs {
		h.checkJob(j)
	}
	h.runJob(h.moveRevision())
}
