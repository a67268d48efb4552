//go:build linux

package privatenet

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// All addresses of a private network are link-local. Jobs must not reach such addresses outside, so
// these hide nothing that a job could use, whichever ranges the worker's own network has.
var (
	slirpRange    = netip.MustParsePrefix("169.254.76.0/23")
	slirpAddress  = netip.MustParseAddr("169.254.76.2")
	routerAddress = netip.MustParsePrefix("169.254.77.1/24")
	jobAddress    = netip.MustParsePrefix("169.254.77.100/24")
	// relayAddresses stand for the worker's name servers. Resolvers use at most three.
	relayAddresses = []netip.Addr{routerAddress.Addr(), netip.MustParseAddr("169.254.77.2"), netip.MustParseAddr("169.254.77.3")}
)

// Names of interfaces.
const (
	jobLink    = "eth0" // in the job's namespace
	routerLink = "job0" // its other end
	slirpLink  = "tap0"
)

// mtu is large, since slirp4netns takes time for each packet. It ends TCP connections itself, so
// the MTU of the worker's own network does not matter.
const mtu = 65520

// A new namespace inherits the IPv4 settings of the machine, so all that matter are set.
var (
	jobSettings = []string{
		"ipv6/conf/default/disable_ipv6=1",                                          // ::1 stays
		"-ipv4/ip_unprivileged_port_start=0", "-ipv4/ping_group_range=0 2147483647", // as in Docker
	}
	routerSettings = []string{
		"ipv6/conf/default/disable_ipv6=1",
		"ipv4/conf/all/forwarding=1", "ipv4/conf/default/forwarding=1",
		"ipv4/conf/all/route_localnet=0", "ipv4/conf/default/route_localnet=0",
		"ipv4/conf/all/accept_source_route=0", "ipv4/conf/all/accept_redirects=0",
		"ipv4/conf/all/rp_filter=0", "ipv4/conf/default/rp_filter=0",
		"-ipv4/icmp_ratelimit=0",
	}
)

func toIPNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), 32)}
}

// linkNamespaces connects the job's namespace to the router's.
func linkNamespaces(job, router *os.File) error {
	err := RunIn(router, func() error {
		pair := netlink.NewVeth(netlink.NewLinkAttrs())
		pair.Name, pair.MTU, pair.PeerName, pair.PeerNamespace = routerLink, mtu, jobLink, netlink.NsFd(job.Fd())
		if err := netlink.LinkAdd(pair); err != nil {
			return fmt.Errorf("make a pair of interfaces (kernel module veth): %w", err)
		}
		var addresses []netip.Prefix
		for _, a := range relayAddresses {
			addresses = append(addresses, netip.PrefixFrom(a, routerAddress.Bits()))
		}
		_, err := raiseLink(routerLink, addresses...)
		return err
	})
	if err != nil {
		return err
	}
	return RunIn(job, func() error {
		if _, err := raiseLink("lo"); err != nil {
			return err
		}
		link, err := raiseLink(jobLink, jobAddress)
		if err != nil {
			return err
		}
		// The router's refusal takes TCP a second to notice, and cloud libraries ask such an address at every start.
		return errors.Join(netlink.RouteAdd(&netlink.Route{Dst: toIPNet(linkLocal), Type: unix.RTN_PROHIBIT}), addDefaultRoute(link, routerAddress.Addr()))
	})
}

// addSlirpLink makes the interface that slirp4netns will use. It runs in the router's namespace. An interface
// that slirp4netns made would end with that process, and the job's result would wait some 30 ms for the
// kernel. This one goes with the namespace, in the background.
func addSlirpLink() error {
	link := &netlink.Tuntap{LinkAttrs: netlink.NewLinkAttrs(), Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI}
	link.Name = slirpLink
	syscall.ForkLock.RLock() // a concurrent fork would keep the interface open, so slirp4netns could not have it
	defer syscall.ForkLock.RUnlock()
	if err := netlink.LinkAdd(link); err != nil {
		return fmt.Errorf("make the interface %s (kernel module tun): %w", slirpLink, err)
	}
	return nil
}

// removeSlirpLink makes the router refuse all packets to the outside. It runs in the router's namespace.
func removeSlirpLink() error {
	link, err := netlink.LinkByName(slirpLink)
	if err != nil {
		return err
	}
	return netlink.LinkDel(link)
}

// routeToSlirp opens the way out. It runs in the router's namespace.
func routeToSlirp() error {
	link, err := raiseLink(slirpLink)
	if err != nil {
		return err
	}
	return errors.Join(
		netlink.LinkSetMTU(link, mtu),
		// slirp4netns expects the job's address on its own link.
		applySettings([]string{"ipv4/conf/" + slirpLink + "/proxy_arp=1", "ipv4/neigh/" + slirpLink + "/proxy_delay=0"}),
		addDefaultRoute(link, slirpAddress))
}

// raiseLink gives an interface addresses and brings it up.
func raiseLink(name string, addresses ...netip.Prefix) (netlink.Link, error) {
	link, err := netlink.LinkByName(name)
	for _, a := range addresses {
		if err == nil {
			err = netlink.AddrAdd(link, &netlink.Addr{IPNet: toIPNet(a)})
		}
	}
	if err == nil {
		err = netlink.LinkSetUp(link)
	}
	if err != nil {
		return nil, fmt.Errorf("set up interface %s: %w", name, err)
	}
	return link, nil
}

// addDefaultRoute adds a route that yields even to a refusal of 0.0.0.0/0.
func addDefaultRoute(link netlink.Link, gateway netip.Addr) error {
	err := netlink.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Gw: gateway.AsSlice(), Flags: unix.RTNH_F_ONLINK, Priority: 100})
	if err != nil {
		return fmt.Errorf("add a route through %s: %w", link.Attrs().Name, err)
	}
	return nil
}
