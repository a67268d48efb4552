package machine

import (
	"fmt"
	"os"
	"runtime"
	"slices"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/supervise"
)

// TeamsGaps lists why a worker on this machine could not keep clients apart.
type TeamsGaps struct {
	All        []string // reasons that apply to commands on the host, or to every kind of job
	Containers []string // further reasons that apply to --image and OBuilder jobs
}

// findTeamsGaps lists what would keep a worker from starting with --teams. It uses the other
// results in r.
func (c *checker) findTeamsGaps(r *Report) (gaps TeamsGaps) {
	switch {
	case runtime.GOOS != "linux":
		return TeamsGaps{All: []string{"it needs Linux"}}
	case os.Geteuid() != 0:
		return TeamsGaps{All: []string{"it needs root"}}
	}
	if why := r.Missing[jobkind.PrivateNetwork]; why != "" {
		gaps.All = append(gaps.All, why)
	}
	u, err := supervise.LookupUser(c.JobUser)
	if err == nil && u.UID == 0 {
		gaps.All = append(gaps.All, "jobs may not run as root")
	}
	if c.isAsked("command", "custom") {
		if err == nil && u.UID != 0 {
			gaps.All = append(gaps.All, isolation.ListRootAccess(u, nil)...)
		}
		if err := isolation.DefaultJobUIDs(0).Check(0); err != nil {
			gaps.All = append(gaps.All, err.Error())
		}
	}
	for _, p := range isolation.Protections {
		i := slices.IndexFunc(r.Protections, func(part Part) bool { return part.Name == p.Name && !part.OK })
		if i < 0 {
			continue
		}
		gap := fmt.Sprintf("%s does not work (%s)", p.Label(), r.Protections[i].Says)
		if p.AppliesTo([]string{"command"}) {
			gaps.All = append(gaps.All, gap)
		} else {
			gaps.Containers = append(gaps.Containers, gap)
		}
	}
	return gaps
}
