package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

const maxServersNamed = 10

// DescribeAwaitedServers returns a remark for each git server or registry for which jobs have waited
// lately. It is not called a problem, since a job may have a wrong address.
func DescribeAwaitedServers(workers []*pb.Worker) (remarks []string) {
	byServer := map[string][]string{}
	for _, w := range workers {
		for _, server := range w.AwaitedServers {
			byServer[server] = append(byServer[server], w.Pool+"/"+w.Name)
		}
	}
	servers := slices.Sorted(maps.Keys(byServer))
	slices.SortStableFunc(servers, func(a, b string) int { return len(byServer[b]) - len(byServer[a]) })
	for _, server := range servers[:min(len(servers), maxServersNamed)] {
		names := byServer[server]
		text := strings.Join(names[:min(len(names), maxWorkersNamed)], ", ")
		if len(names) > maxWorkersNamed {
			text += fmt.Sprintf(" and %d more", len(names)-maxWorkersNamed)
		}
		remarks = append(remarks, ui.Clean(fmt.Sprintf("In the last five minutes, jobs have waited for %s on %s: %s.",
			server, ui.Count(len(names), "worker", "workers"), text)))
	}
	if len(servers) > maxServersNamed {
		remarks = append(remarks, fmt.Sprintf("In all, jobs have waited for %d servers: see 'weir status -o json=v2'.", len(servers)))
	}
	return remarks
}
