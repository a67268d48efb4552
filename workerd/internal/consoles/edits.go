package consoles

import (
	"context"
	"errors"
	"io"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
)

// A client's edits have a console of their own. So they never wait behind input that nobody reads, and no key
// waits behind a large file.

// serveEdits passes the edits to a job's workspace, until closeEdits is called.
func (j *Job) serveEdits(files *jobfiles.Attempt) {
	ctx, cancel := context.WithCancel(context.Background())
	j.edits = newProcess(j.hub.awayLimit, false, func(*executor.CancelledError) {})
	j.closeEdits = func() {
		cancel()
		j.edits.deliverEnd(nil, j.ended) // it does not wait: no edit has been applied since the command has ended
	}
	stream := struct {
		io.Reader
		io.Writer
	}{&inputReader{from: j.edits.endpoint}, j.edits.endpoint.Data()}
	j.serving.Go(func() {
		j.hub.log.Debug("stream of edits ended", "lease", j.lease, "why", files.ServeEdits(ctx, stream))
		j.edits.endpoint.SendEnd(nil)
	})
}

// findEdits returns the console for edits to the client of the job's command. The job's lock is held.
func (j *Job) findEdits(r *pb.AttachRequest) (*process, error) {
	if r.Id != j.commandID {
		return nil, errors.New("only the program that is attached to the job's command may send edits")
	}
	return j.edits, nil
}
