package api

import (
	"context"
	"maps"

	"github.com/weirbuild/weir/fsm"
)

// findUnrunnable returns the jobs that no worker could run. An empty name means all pools.
func (s *jobService) findUnrunnable(ctx context.Context, pool string) (map[fsm.JobID]string, error) {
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
