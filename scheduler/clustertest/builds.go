//go:build linux

package clustertest

import (
	"context"
	"fmt"
	"io"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// Builds stands for the programs that jobs run: it does what a job's arguments
// say, and remembers which leases were started, how often and with what log.
//
//	ok BYTES     write so many bytes and succeed
//	say TEXT     write the text and succeed
//	fail CODE    write a line and exit with the code
//	claim ID     succeed, and in the first attempt name the bundle ID as the artifacts
//	hold NAME    write a line, wait until Release(NAME), write another, succeed
//	stream NAME  write a line every few milliseconds until Release(NAME), succeed
//	pack NAME    as hold, then a first attempt leaves ArtifactsDir; "pack-and-fail" exits with 1
//
// An OBuilder job writes its spec, and waits at each line "hold NAME" until Release(NAME).
type Builds struct {
	Resources    *pb.WorkerResources // what the workers report; nil reports nothing, like older releases
	ArtifactsDir string              // what a first attempt of "pack" takes its artifacts from

	mu       sync.Mutex
	started  map[uint64]int
	payload  map[uint64]string // what a lease's build has written
	released map[string]chan struct{}
	reserved map[uint64]bool // Task.MemoryReserved of each lease
}

// NewBuilds returns builds that no worker runs yet.
func NewBuilds() *Builds {
	return &Builds{started: map[uint64]int{}, payload: map[uint64]string{}, released: map[string]chan struct{}{}, reserved: map[uint64]bool{}}
}

// Job returns the spec of a job that does what the arguments say.
func Job(args ...string) *pb.JobSpec {
	return &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: args}}}
}

// Release unblocks all present and future builds that wait for a name.
func (b *Builds) Release(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-b.gateChannel(name):
	default:
		close(b.gateChannel(name))
	}
}

func (b *Builds) gateChannel(name string) chan struct{} {
	if b.released[name] == nil {
		b.released[name] = make(chan struct{})
	}
	return b.released[name]
}

// Started returns how often each lease was started.
func (b *Builds) Started() map[uint64]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.started)
}

// WasMemoryReserved reports whether the build of a lease was told that it has all its memory.
func (b *Builds) WasMemoryReserved(lease uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reserved[lease]
}

// Payload returns what the build of a lease has written.
func (b *Builds) Payload(lease uint64) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.payload[lease]
}

// Run is one attempt; see executor.Executor.
func (b *Builds) Run(ctx context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
	b.mu.Lock()
	b.started[t.Lease]++
	b.reserved[t.Lease] = t.MemoryReserved
	b.mu.Unlock()
	if text := t.Spec.GetObuilder().GetSpec(); text != "" {
		return b.runTextBuild(ctx, t, out, text)
	}
	argv := t.Spec.GetCommand().GetArgv()
	if len(argv) != 2 {
		return nil, fmt.Errorf("run %q: want a verb and an argument", argv)
	}
	if err := b.writeLog(t, out, fmt.Sprintf("job %s attempt %d\n", t.Job, t.Attempt)); err != nil {
		return nil, err
	}
	switch argv[0] {
	case "ok":
		n, err := strconv.Atoi(argv[1])
		if err != nil {
			return nil, err
		}
		return successOutcome(), b.writeLog(t, out, fillerLines(t.Job, n))
	case "say":
		return successOutcome(), b.writeLog(t, out, argv[1])
	case "fail":
		code, err := strconv.Atoi(argv[1])
		return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: int32(code)}, err
	case "claim", "claim-and-fail":
		o := successOutcome()
		if argv[0] == "claim-and-fail" {
			o = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: 1}
		}
		if t.Attempt == 1 {
			o.ArtifactsBundle = &argv[1]
		}
		return o, nil
	case "hold":
		return b.runHeldBuild(ctx, t, out, argv[1])
	case "pack", "pack-and-fail":
		o, err := b.runHeldBuild(ctx, t, out, argv[1])
		if o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED || t.Attempt > 1 {
			return o, err
		}
		if argv[0] == "pack-and-fail" {
			o = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: 1, Message: "exit status 1"}
		}
		t.ReportExit(o)
		t.CollectArtifacts(executor.Tree{Root: b.ArtifactsDir})
		return o, err
	case "stream":
		return b.runStreamingBuild(ctx, t, out, argv[1])
	}
	return nil, fmt.Errorf("run %q: unknown verb", argv)
}

func successOutcome() *pb.Outcome { return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED} }

func (b *Builds) lookUpGate(name string) <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.gateChannel(name)
}

func (b *Builds) runStreamingBuild(ctx context.Context, t executor.Task, out io.Writer, name string) (*pb.Outcome, error) {
	tick := time.Tick(5 * time.Millisecond)
	for i := 0; ; i++ {
		if err := b.writeLog(t, out, fmt.Sprintf("line %d\n", i)); err != nil {
			return nil, err
		}
		select {
		case <-b.lookUpGate(name):
			return successOutcome(), nil
		case <-tick:
		case <-ctx.Done():
			return executor.Ended(ctx)
		}
	}
}

func (b *Builds) runHeldBuild(ctx context.Context, t executor.Task, out io.Writer, name string) (*pb.Outcome, error) {
	gate := b.lookUpGate(name)
	select {
	case <-gate:
		return successOutcome(), b.writeLog(t, out, "released\n")
	case <-ctx.Done():
		return executor.Ended(ctx)
	}
}

func (b *Builds) runTextBuild(ctx context.Context, t executor.Task, out io.Writer, text string) (*pb.Outcome, error) {
	for line := range strings.Lines(text) {
		if err := b.writeLog(t, out, line); err != nil {
			return nil, err
		}
		if line == "fail\n" {
			return executor.Failed("as its text says"), nil
		}
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "hold "); ok {
			select {
			case <-b.lookUpGate(name):
			case <-ctx.Done():
				return executor.Ended(ctx)
			}
		}
	}
	return successOutcome(), nil
}

func (b *Builds) writeLog(t executor.Task, out io.Writer, text string) error {
	b.mu.Lock()
	b.payload[t.Lease] += text
	b.mu.Unlock()
	_, err := io.WriteString(out, text)
	return err
}

// fillerLines is n bytes of lines that are different for each job.
func fillerLines(job string, n int) string {
	var s strings.Builder
	for i := 0; s.Len() < n; i++ {
		fmt.Fprintf(&s, "job %s line %d\n", job, i)
	}
	return s.String()[:n]
}
