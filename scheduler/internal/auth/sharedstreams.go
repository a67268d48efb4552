package auth

import (
	"context"
	"errors"

	"github.com/weirbuild/weir/fsm"
)

// sharedRead records that a stream sends another client's job, which is allowed only while that
// client shares the job with viewer.
type sharedRead struct {
	viewer Identity
	job    *fsm.Job
}

// AdmitReader is MaySee for a stream, whose context is ctx. If the caller sees the job only because
// it is shared, the stream ends as soon as the sharing is withdrawn.
func AdmitReader(ctx context.Context, id Identity, job *fsm.Job) error {
	if id.CoversJob(job.ID, job.Client, job.Pool) {
		return nil
	}
	s, ok := ctx.Value(streamKey{}).(*stream)
	if !ok {
		return errors.New("check the right to a job: the call is not a stream")
	}
	s.shared.Store(&sharedRead{id, job})
	return s.checkShared()
}

// checkShared returns a refusal if the stream sends a job that is no longer shared with its caller.
func (s *stream) checkShared() (err error) {
	if read := s.shared.Load(); read != nil {
		s.state.View(func(st *fsm.State) { err = read.viewer.MaySee(st, read.job) })
	}
	return err
}

// endUnsharedStreams ends the streams whose jobs are no longer shared with their callers.
func (g *Guard) endUnsharedStreams() {
	for _, capability := range g.streams.capabilityIDs() {
		for _, s := range g.streams.streamsOf(capability) {
			if err := s.checkShared(); err != nil {
				s.end(&endedError{stateRefusal{err}})
			}
		}
	}
}
