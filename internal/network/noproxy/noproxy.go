// Package noproxy adds hosts to those that programs reach without a proxy.
package noproxy

import (
	"cmp"
	"strings"
)

// AddHosts returns assignments to no_proxy and NO_PROXY that add the hosts to their values. Programs
// differ in which of the two variables they prefer, so if only one is set, the other begins as a copy of it.
func AddHosts(getenv func(name string) string, hosts ...string) (assignments []string) {
	for _, name := range []string{"no_proxy", "NO_PROXY"} {
		list := cmp.Or(getenv(name), getenv("no_proxy"), getenv("NO_PROXY"))
		if list != "*" { // Leave "*" as it is: it means all hosts only if it stands alone.
			list = strings.TrimPrefix(list+","+strings.Join(hosts, ","), ",")
		}
		assignments = append(assignments, name+"="+list)
	}
	return assignments
}
