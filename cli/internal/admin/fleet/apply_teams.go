//go:build linux

package fleet

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
)

// refuseTeamsGaps returns an error if teams would not work on this machine. gaps are the reasons for which the worker
// itself would refuse to start. With teams, jobs have private networks. So the function also refuses a machine on
// which the worker would start, but such a job would reach no server.
func refuseTeamsGaps(ctx context.Context, m setup.Machine, w setup.Worker, gaps []string) error {
	proxies := m.FindJobProxies(ctx, w.Settings)
	for _, name := range slices.Sorted(maps.Keys(proxies)) {
		if host := parseProxyHost(proxies[name]); isOwnHost(ctx, host) {
			gaps = append(gaps, fmt.Sprintf("jobs would get the proxy on %s (%s), but cannot reach their worker's machine", host, name))
			break
		}
	}
	if hasDefaultRoute(netlink.FAMILY_V6) && !hasDefaultRoute(netlink.FAMILY_V4) {
		gaps = append(gaps, "its only default route is IPv6, but jobs would have only IPv4")
	}
	if len(gaps) == 0 {
		return nil
	}
	return fmt.Errorf("--teams would not work on this machine: %s\n"+
		"Change that, or add --teams=false if the pool's clients trust each other", strings.Join(gaps, "; "))
}

// parseProxyHost returns the host in the value of a proxy variable, which need not have a scheme.
func parseProxyHost(value string) string {
	if !strings.Contains(value, "://") {
		value = "http://" + value
	}
	proxy, err := url.Parse(value)
	if err != nil {
		return ""
	}
	return proxy.Hostname()
}

// isOwnHost reports whether a host name or IP address leads to this machine.
func isOwnHost(ctx context.Context, host string) bool {
	ips, _ := net.DefaultResolver.LookupIP(ctx, "ip", host) // A name that does not resolve leads nowhere.
	return slices.ContainsFunc(ips, func(ip net.IP) bool {
		routes, _ := netlink.RouteGet(ip) // So does an address without a route.
		isLocal := slices.ContainsFunc(routes, func(r netlink.Route) bool { return r.Type == unix.RTN_LOCAL })
		return isLocal || ip.IsLoopback() || ip.IsUnspecified()
	})
}

// hasDefaultRoute reports whether any routing table has a default route for the address family.
func hasDefaultRoute(family int) bool {
	// A kernel without the family has no such route.
	routes, _ := netlink.RouteListFiltered(family, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	return slices.ContainsFunc(routes, func(r netlink.Route) bool {
		prefixLength := 0
		if r.Dst != nil {
			prefixLength, _ = r.Dst.Mask.Size()
		}
		return r.Type == unix.RTN_UNICAST && prefixLength == 0
	})
}
