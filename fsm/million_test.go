package fsm_test

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// filledState returns a state with many queued jobs, and the heap that each takes. The jobs have
// distinct small specs and request keys, and share a thousand hints.
func filledState(t testing.TB, jobs int) (s *fsm.State, bytesPerJob float64) {
	t.Helper()
	s = fsmtest.State(t, fsmtest.CreatePool("linux-x86_64", &pb.PoolConfig{MaxQueued: fsm.MaxQueued}),
		fsmtest.RegisterWorker("linux-x86_64", "w1", 64))
	for n := range 8 {
		fsmtest.Apply(t, s, fsmtest.AddClient(fmt.Sprint("client", n), 1+float64(n)))
	}
	before := heapBytes()
	for n := range jobs {
		// Marshal and unmarshal each command, as a node would receive it, so that the jobs share no
		// memory.
		data, err := proto.Marshal(fsmtest.At(int64(1000+n), smallJob(n)))
		if err != nil {
			t.Fatal(err)
		}
		c := new(pb.Command)
		if err := proto.Unmarshal(data, c); err != nil {
			t.Fatal(err)
		}
		fsmtest.Apply(t, s, c)
	}
	return s, float64(heapBytes()-before) / float64(jobs)
}

func smallJob(n int) *pb.Command {
	spec, _ := proto.Marshal(&pb.JobSpec{
		Kind:      &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"make", "test", fmt.Sprint("PKG=", n)}}},
		Git:       &pb.GitContext{Url: "https://git.example.org/project.git", Commits: []string{fmt.Sprintf("%040x", n)}},
		CacheHint: fmt.Sprint("project-", n%1000),
	})
	return fsmtest.Submit(fmt.Sprint("client", n%8), "linux-x86_64", fmt.Sprintf("%032x", n), func(c *pb.SubmitJob) {
		c.Key.CreatedMs = int64(1000 + n)
		c.Spec, c.SpecSha256 = spec, fsmtest.Sum(string(spec))
		c.CacheHint = fmt.Sprint("project-", n%1000)
	})
}

func heapBytes() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestMemoryPerJob limits a queued job with a small spec to 1 KB of heap, also after a restore.
func TestMemoryPerJob(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	const jobs = 50_000
	s, live := filledState(t, jobs)
	data := snapshot(t, s)
	before := heapBytes()
	restored := restore(t, data)
	again := float64(heapBytes()-before) / jobs
	runtime.KeepAlive(data)
	t.Logf("%.0f bytes a job, %.0f after a restore, %d in a snapshot", live, again, len(data)/jobs)
	if live > 1024 || again > 1024 {
		t.Errorf("a queued job takes %.0f bytes, %.0f after a restore; at most 1024", live, again)
	}
	if restored.Hash() != s.Hash() {
		t.Error("the restored state differs")
	}
}

// TestTrimsStayCheap checks that the cost of a Trim does not grow with the number of earlier ones.
// If their events piled up in one slice, all would be copied whenever the slice had to grow.
func TestTrimsStayCheap(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	const jobs, each = 60_000, 500
	s := fsmtest.State(t, fsmtest.CreatePool("linux", &pb.PoolConfig{KeepJobs: 1}), fsmtest.AddClient("alice", 0),
		fsmtest.RegisterWorker("linux", "w1", 1))
	for range jobs {
		r := fsmtest.Apply(t, s, fsmtest.Submit("alice", "linux", "", func(c *pb.SubmitJob) { c.GrantTo = "w1" }))
		fsmtest.Apply(t, s, fsmtest.Finish(r.Lease, fsmtest.Holder("linux", "w1"), pb.OutcomeKind_OUTCOME_SUCCEEDED))
	}
	allocated := func() uint64 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.TotalAlloc
	}
	trims, highest := 0, uint64(0)
	for ids := s.Trimmable(fsm.MinKeep, "linux", each); len(ids) > 0; ids = s.Trimmable(fsm.MinKeep, "linux", each) {
		before := allocated()
		fsmtest.Apply(t, s, fsmtest.At(fsm.MinKeep, fsmtest.Trim(ids...)))
		highest = max(highest, allocated()-before)
		trims++
	}
	if trims < jobs/each || highest > 1<<20 {
		t.Errorf("one of %d trims took %d bytes of memory", trims, highest)
	}
}

// BenchmarkMillion reports the cost of a million queued jobs: heap, snapshot, restore, and commands
// while a clone exists. Times are CPU time, including garbage collection.
func BenchmarkMillion(b *testing.B) {
	const jobs = 1_000_000
	for b.Loop() {
		s, bytesPerJob := filledState(b, jobs)
		b.ReportMetric(bytesPerJob, "B/job")
		start := cpuTime()
		size, err := s.Clone().WriteTo(io.Discard)
		if err != nil {
			b.Fatal(err)
		}
		b.ReportMetric((cpuTime() - start).Seconds(), "write-cpu-s")
		b.ReportMetric(float64(size)/jobs, "snapshot-B/job")
		data := snapshot(b, s)
		start = cpuTime()
		if err := fsm.New().Restore(bytes.NewReader(data)); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric((cpuTime() - start).Seconds(), "restore-cpu-s")
		b.ReportMetric(runLifecycles(b, s, 20_000), "cpu-µs/lifecycle")
		clone := s.Clone()
		b.ReportMetric(runLifecycles(b, s, 20_000), "cpu-µs/lifecycle-beside-clone")
		runtime.KeepAlive(clone)
	}
}

// runLifecycles runs n jobs from submit to complete log, and returns the CPU µs per job.
func runLifecycles(t testing.TB, s *fsm.State, n int) float64 {
	t.Helper()
	holder := fsmtest.Holder("linux-x86_64", "w1")
	start := cpuTime()
	for range n {
		c := smallJob(int(s.LastJob()) + 1)
		c.GetSubmitJob().GrantTo, c.GetSubmitJob().Key.CreatedMs = "w1", s.Now()
		r := fsmtest.Apply(t, s, fsmtest.At(s.Now(), c))
		fsmtest.Apply(t, s, fsmtest.Finish(r.Lease, holder, pb.OutcomeKind_OUTCOME_SUCCEEDED))
		fsmtest.Apply(t, s, fsmtest.CompleteLog(r.Lease, holder, 1024))
	}
	return float64((cpuTime() - start).Microseconds()) / float64(n)
}

// BenchmarkTrim trims a million finished jobs, 1,000 in each command, and reports the CPU
// time per command.
func BenchmarkTrim(b *testing.B) {
	for b.Loop() {
		b.StopTimer()
		s := fsmtest.State(b, fsmtest.CreatePool("linux", nil), fsmtest.AddClient("alice", 0),
			fsmtest.RegisterWorker("linux", "w1", 1))
		for range 1_000_000 {
			r := fsmtest.Apply(b, s, fsmtest.Submit("alice", "linux", "", func(c *pb.SubmitJob) { c.GrantTo = "w1" }))
			fsmtest.Apply(b, s, fsmtest.Finish(r.Lease, fsmtest.Holder("linux", "w1"), pb.OutcomeKind_OUTCOME_SUCCEEDED))
		}
		set := &pb.UpdatePool{Name: "linux", Config: &pb.PoolConfig{KeepJobs: 100}}
		fsmtest.Apply(b, s, &pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: set}})
		b.StartTimer()
		var longest, all time.Duration
		trims := 0
		now := int64(fsm.MinKeep)
		for ids := s.Trimmable(now, "linux", fsm.MaxTrim); len(ids) > 0; ids = s.Trimmable(now, "linux", fsm.MaxTrim) {
			start := cpuTime()
			fsmtest.Apply(b, s, fsmtest.At(now, fsmtest.Trim(ids...)))
			took := cpuTime() - start
			longest, all, trims = max(longest, took), all+took, trims+1
		}
		b.ReportMetric(float64(longest.Microseconds())/1000, "longest-cpu-ms")
		b.ReportMetric(float64(all.Microseconds())/1000/float64(trims), "mean-cpu-ms")
		if p, _ := s.Pool("linux"); p.Settled != 100 {
			b.Fatalf("%d jobs are left", p.Settled)
		}
	}
}

// BenchmarkLifecycle measures a submit with its grant, the result and the complete log, in a pool
// with a thousand waiting jobs.
func BenchmarkLifecycle(b *testing.B) {
	s, _ := filledState(b, 1000)
	b.ReportAllocs()
	b.ResetTimer()
	b.ReportMetric(runLifecycles(b, s, b.N), "cpu-µs/lifecycle")
}

// BenchmarkRestore restores a hundred thousand queued jobs.
func BenchmarkRestore(b *testing.B) {
	s, _ := filledState(b, 100_000)
	data := snapshot(b, s)
	b.ReportAllocs()
	for b.Loop() {
		if err := fsm.New().Restore(bytes.NewReader(data)); err != nil {
			b.Fatal(err)
		}
	}
}
