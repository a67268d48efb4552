package git

import (
	"context"
	"fmt"
	"time"
)

// brokenCheckInterval is how often a broken git is tried again.
const brokenCheckInterval = 15 * time.Second

// Watch checks that git still runs, until ctx ends: after each interval unless that is 0, and more
// often while git is broken.
func (s *Source) Watch(ctx context.Context, interval time.Duration) {
	regular := time.Tick(interval)
	frequent := time.Tick(brokenCheckInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-regular:
		case <-frequent:
			if !s.isBroken.Load() {
				continue
			}
		}
		_ = s.checkHealth(ctx) // Config.HealthChanged gets the error
	}
}

// blameBrokenGit replaces the error of a job's git commands if git does not run at all, since the
// job's source is then not at fault.
func (s *Source) blameBrokenGit(ctx context.Context, err *error) {
	if *err == nil || ctx.Err() != nil {
		return
	}
	if broken := s.checkHealth(ctx); broken != nil {
		*err = broken
	}
}

// checkHealth returns why git does not run, or nil, and reports a change.
func (s *Source) checkHealth(ctx context.Context) error {
	s.checking.Lock()
	defer s.checking.Unlock()
	_, err := s.askVersion(ctx)
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		// %v hides whom the error blames: a git that crashes here has not seen a job's repository.
		err = fmt.Errorf("this worker's git is broken: %v", err)
	}
	wasBroken := s.isBroken.Swap(err != nil)
	if wasBroken != (err != nil) && s.healthChanged != nil {
		s.healthChanged(err)
	}
	return err
}
