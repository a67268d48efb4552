package fsm

import (
	"fmt"

	"github.com/weirbuild/weir/proto/pb"
)

// Owns reports whether a job belongs to the client, and not to an earlier one with the same
// name.
func (c *Client) Owns(j *Job) bool { return j.Client == c.Name && j.ID >= c.FirstJob }

// CacheScope returns the name of the set of caches that the job's builds may use. Builds with the
// same scope share writable caches. All clients of a cache group have the same scope. A job of a
// removed client has a scope of its own.
func (s *State) CacheScope(j *Job) string {
	c, ok := s.Client(j.Client)
	if !ok || !c.Owns(j) {
		return "job/" + j.ID.String()
	}
	return c.CacheScope()
}

// CacheScope returns the cache scope of the client's jobs: its cache group's if it has one, and
// otherwise its own.
func (c *Client) CacheScope() string {
	if c.CacheGroup != "" {
		return "group/" + c.CacheGroup
	}
	return c.ownCacheScope()
}

func (c *Client) ownCacheScope() string { return fmt.Sprintf("client/%s/%d", c.Name, c.FirstJob) }

// setCacheGroup changes a client's cache group for later attempts.
func (s *State) setCacheGroup(c *pb.SetCacheGroup) Result {
	old, ok := s.Client(c.GetClient())
	if !ok {
		return Result{Refusal: noClient(c.GetClient())}
	}
	if err := validateCacheGroup(c.GetGroup()); err != nil {
		return refuse(Invalid, "set cache group of client %s: %v", old.Name, err)
	}
	if old.CacheGroup == c.GetGroup() {
		return Result{Repeat: true}
	}
	next := *old
	next.CacheGroup = c.GetGroup()
	s.setClient(&next)
	return Result{}
}

func validateCacheGroup(name string) error {
	if name == "" {
		return nil
	}
	return ValidateName("cache group", name)
}
