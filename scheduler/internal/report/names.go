package report

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/work"
	"github.com/weirbuild/weir/scheduler/kinds"
)

type nameTally struct {
	first          *fsm.Job
	jobs, slotTime int64
	failedRuns     int64
	successTimes   []int64
	memoryPeaks    []int64
	peakMemory     int64

	repeatedBuilds, flakyBuilds int64
	flakyExample                *buildTally
}

type buildKey struct {
	name   *nameTally
	digest fsm.Digest
}

// buildTally collects the runs of one build, that is, of jobs that should have the same result.
type buildTally struct {
	runs                      int
	lastFailed, lastSucceeded fsm.JobID // 0: none
}

func (b *buildTally) isFlaky() bool { return b.lastFailed != 0 && b.lastSucceeded != 0 }

// nameTallies collects the resource use and the outcomes of the jobs, grouped by work.Title.
type nameTallies struct {
	list       []*nameTally // ordered by each title's first job
	byTitle    map[work.Title]*nameTally
	runs       []buildRun // ordered by job id
	identifier buildIdentifier
}

// buildRun is an attempt in which a build has succeeded or failed.
type buildRun struct {
	build   buildKey
	job     fsm.JobID
	lease   fsm.LeaseID
	verdict verdict
}

func newNameTallies() *nameTallies { return &nameTallies{byTitle: map[work.Title]*nameTally{}} }

// addJob counts a job that ran in the period. Jobs must be added in order of id. addJob modifies
// spec.
func (t *nameTallies) addJob(j *fsm.Job, title work.Title, spec *pb.JobSpec, attempts []attempt) {
	name := entryOf(t.byTitle, title)
	if name.first == nil {
		name.first = j
		t.list = append(t.list, name)
	}
	name.addAttempts(attempts)
	digest, ok := t.identifier.identifyBuild(spec)
	for _, a := range attempts {
		if ok && (a.verdict == succeeded || a.verdict == failed) {
			t.runs = append(t.runs, buildRun{buildKey{name, digest}, j.ID, a.Lease, a.verdict})
		}
	}
}

// findFlakyBuilds compares the runs of each build, without the failures that are their workers' fault.
func (t *nameTallies) findFlakyBuilds(workersFaults map[fsm.LeaseID]bool) {
	builds := map[buildKey]*buildTally{}
	for _, run := range t.runs {
		if !workersFaults[run.lease] {
			run.build.name.addRun(entryOf(builds, run.build), run.job, run.verdict)
		}
	}
}

// addAttempts counts the attempts of one job.
func (n *nameTally) addAttempts(attempts []attempt) {
	n.jobs++
	var memory int64
	for _, a := range attempts {
		n.slotTime += a.slotTime()
		memory = max(memory, a.Usage().GetPeakMemoryBytes())
		if a.verdict == succeeded {
			n.successTimes = append(n.successTimes, a.duration())
		}
		if a.verdict == failed {
			n.failedRuns++
		}
	}
	if memory > 0 {
		n.memoryPeaks = append(n.memoryPeaks, memory)
		n.peakMemory = max(n.peakMemory, memory)
	}
}

func (n *nameTally) addRun(build *buildTally, job fsm.JobID, result verdict) {
	wasFlaky := build.isFlaky()
	build.runs++
	if build.runs == 2 {
		n.repeatedBuilds++
	}
	if result == failed {
		build.lastFailed = job
	} else {
		build.lastSucceeded = job
	}
	if !build.isFlaky() {
		return
	}
	if !wasFlaky {
		n.flakyBuilds++
	}
	if n.flakyExample == nil || build.lastFailed > n.flakyExample.lastFailed {
		n.flakyExample = build
	}
}

func (n *nameTally) summarize() *pb.NameReport {
	spec := parseSpec(n.first)
	summary := kinds.Summarize(spec)
	r := &pb.NameReport{
		Name: n.first.About.GetName(), Client: n.first.Client, Repository: summary.Repository, Jobs: n.jobs, SlotTimeMs: n.slotTime,
		Runs: n.failedRuns + int64(len(n.successTimes)), FailedRuns: n.failedRuns, MedianSuccessMs: median(n.successTimes),
		MeasuredJobs: int64(len(n.memoryPeaks)), MedianMemoryBytes: median(n.memoryPeaks), PeakMemoryBytes: n.peakMemory,
		RepeatedBuilds: n.repeatedBuilds, FlakyBuilds: n.flakyBuilds, Project: kinds.HideLogins(work.UploadedProject(spec)),
	}
	if r.Name == "" {
		r.Command = summary.Command
	}
	if b := n.flakyExample; b != nil {
		r.FlakyExample = &pb.FlakyExample{FailedJob: uint64(b.lastFailed), SucceededJob: uint64(b.lastSucceeded)}
	}
	return r
}

func (t *nameTallies) fillReport(r *pb.PoolReport) {
	r.NamesByTime, r.NameCount = t.rankBy(func(n *nameTally) int64 { return n.slotTime })
	r.NamesByMemory, _ = t.rankBy(func(n *nameTally) int64 { return n.peakMemory })
	r.FlakyNames, r.FlakyNameCount = t.rankBy(func(n *nameTally) int64 { return n.flakyBuilds })
}

// rankBy returns the names for which figure is highest, and the number of names for which figure is
// above 0.
func (t *nameTallies) rankBy(figure func(*nameTally) int64) (top []*pb.NameReport, count int64) {
	names := slices.DeleteFunc(slices.Clone(t.list), func(n *nameTally) bool { return figure(n) == 0 })
	slices.SortFunc(names, func(a, b *nameTally) int {
		if order := cmp.Compare(figure(b), figure(a)); order != 0 {
			return order
		}
		return cmp.Compare(a.first.ID, b.first.ID)
	})
	for _, n := range firstOf(names, maxNames) {
		top = append(top, n.summarize())
	}
	return top, int64(len(names))
}
