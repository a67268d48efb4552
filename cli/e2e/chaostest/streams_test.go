//go:build linux

package chaostest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// streamScript records its start in a file outside weir, and copies its input to its output.
const streamScript = `echo "$WEIR_JOB_ID" >>"$1/streams"; exec cat`

// streamResult is what the client of a job with streams has seen.
type streamResult struct {
	job      uint64
	isPrefix bool // the output is a prefix of the input
	isWhole  bool
	err      error
}

// slowReader spreads its text over some seconds, so that faults strike in the middle of it.
type slowReader struct{ text io.Reader }

func (r slowReader) Read(p []byte) (int, error) {
	time.Sleep(20 * time.Millisecond)
	return r.text.Read(p[:min(len(p), 4<<10)])
}

// startStreams runs one job with streams after another, once all nodes are upgraded.
func (l *load) startStreams(running context.Context) {
	own, err := capability.Load(l.Dir + "/ci.cap")
	l.Must(err)
	cl, err := client.New(own, client.Options{RetryFor: testTimeout})
	l.Must(err)
	source := rand.NewChaCha8([32]byte{byte(*seed)})
	l.clients.Go(func() {
		defer cl.Close()
		for tick := time.Tick(100 * time.Millisecond); running.Err() == nil && !l.shouldAbort(); <-tick {
			input := make([]byte, source.Uint64()%(1<<20))
			_, _ = source.Read(input)
			l.runStream(cl, input)
		}
	})
}

func (l *load) runStream(cl *client.Client, input []byte) {
	l.submitting.RLock()
	defer l.submitting.RUnlock()
	command := &pb.CommandJob{Argv: []string{"sh", "-c", streamScript, "stream", l.Dir + "/account"}}
	spec := &pb.JobSpec{Streams: true, LogLimitBytes: 1 << 10, Kind: &pb.JobSpec_Command{Command: command}}
	reply, err := cl.Submit(l.t.Context(), &pb.SubmitRequest{Pool: "p", Spec: spec})
	if err != nil {
		l.fail("a submit with streams failed: %v", err)
		return
	}
	var output bytes.Buffer
	job, err := cl.Attach(l.t.Context(), reply, client.Console{Stdin: slowReader{bytes.NewReader(input)}, Stdout: &output, Stderr: &output})
	if err == nil && job.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		err = fmt.Errorf("it has ended with %v", job.Outcome)
	}
	l.streams = append(l.streams, streamResult{reply.Job, bytes.HasPrefix(input, output.Bytes()), output.Len() == len(input), err})
}

// checkStreams allows a stream to end early only with an error, and only if its worker has died.
func (v *verdict) checkStreams() {
	text, _ := os.ReadFile(v.w.Dir + "/account/streams") // the file is missing if no job with streams has started
	starts := map[string]int{}
	for job := range strings.FieldsSeq(string(text)) {
		starts[job]++
	}
	for _, s := range v.load.streams {
		attempts := v.w.waitForJob(s.job).GetAttempts()
		switch {
		case starts[fmt.Sprint(s.job)] > 1:
			v.recordViolation(streamRepeated, "job %d: %v", s.job, attempts)
		case !s.isPrefix || (s.err == nil && !s.isWhole):
			v.recordViolation(streamDamaged, "%+v", s)
		case s.err != nil && !slices.ContainsFunc(attempts, v.workerDied):
			v.recordViolation(streamBroken, "job %d: %v: %v", s.job, s.err, attempts)
		}
	}
}
