package web

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	outputShown   = 200 // characters of a long output shown on the job's page
	outputTimeout = 2 * time.Second
)

// outputData is a job's output, or the beginning of a long one.
type outputData struct {
	Text string
	Long int64  // the full size, if Text is truncated
	Why  string // why the output cannot be read
}

// outputOf returns the job's output, reading a long one from the job's log. It does not fail, because the
// page is still useful without the output.
func outputOf(ctx context.Context, a *connection, j *pb.Job) outputData {
	short := j.GetOutcome().GetOutput()
	if utf8.RuneCountInString(short) > outputShown { // a longer output would leave no room on the page for the log
		return outputData{Text: ui.Clip(short, outputShown), Long: int64(len(short))}
	}
	ref, long := longoutput.Parse(short)
	if !long {
		return outputData{Text: short}
	}
	ctx, cancel := context.WithTimeout(ctx, outputTimeout)
	defer cancel()
	text, err := cachedQuery(ctx, a, fmt.Sprint("output ", j.Id), func(ctx context.Context, cl *client.Client) (string, error) {
		whole, err := cl.Output(ctx, j)
		return ui.Clip(whole, outputShown), err
	})
	if err != nil {
		_, why := classifyError(err)
		return outputData{Long: ref.Length, Why: why}
	}
	return outputData{Text: text, Long: ref.Length}
}

// serveRawOutput sends the whole output of a job.
func (s *Server) serveRawOutput(w http.ResponseWriter, r *http.Request, v *viewer) error {
	j, err := readRequestedJob(r, v)
	if err != nil {
		return err
	}
	if j.State != pb.JobState_JOB_STATE_SETTLED {
		return fmt.Errorf("%w: job %d has no output until it has finished", errNoPage, j.Id)
	}
	leave, err := s.streams.acquireStream(v.streams)
	if err != nil {
		return err
	}
	defer leave()
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	whole, err := v.client.Output(ctx, j)
	if err != nil {
		return err
	}
	if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, err = io.WriteString(w, whole)
	return err
}
