package api

import (
	"context"
	"maps"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// addUnrunnable counts the jobs of a pool that no worker could run, among those that the caller sees.
func (s *Server) addUnrunnable(id auth.Identity, p *pb.Pool) {
	if !s.Forwarder.Leads() {
		return
	}
	if id.Kind != auth.Submit {
		p.Unrunnable = int64(s.Leader.CountUnrunnable(p.Name))
		return
	}
	jobs, _ := s.Leader.Unrunnable(p.Name) // none if the leadership has just ended
	for job, client := range jobs {
		if id.CoversJob(job, client, p.Name) {
			p.Unrunnable++
		}
	}
}

// findUnrunnable returns the jobs that no worker could run. An empty name means all pools.
func (s *Server) findUnrunnable(ctx context.Context, pool string) (map[fsm.JobID]string, error) {
	if err := s.Leader.AwaitPlanner(ctx); err != nil {
		return nil, err
	}
	var pools []string
	s.Store.View(func(st *fsm.State) {
		for p := range st.Pools() {
			if pool == "" || p.Name == pool {
				pools = append(pools, p.Name)
			}
		}
	})
	all := map[fsm.JobID]string{}
	for _, name := range pools {
		jobs, err := s.Leader.Unrunnable(name)
		if err != nil {
			return nil, err
		}
		maps.Copy(all, jobs)
	}
	return all, nil
}
