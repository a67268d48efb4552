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

// All addresses of a private network are link-local. Jobs are barred from link-local addresses
// outside anyway, so these addresses cannot shadow any that a job could use, whichever ranges the
// worker's own network has.
var (
	slirpRange    = netip.MustParsePrefix("169.254.76.0/23")
	slirpAddress  = netip.MustParseAddr("169.254.76.2")
	routerAddress = netip.MustParsePrefix("169.254.77.1/24")
	jobAddress    = netip.MustParsePrefix("169.254.77.100/24")
	// relayAddresses are the addresses at which jobs reach the worker's name servers. Resolvers use
	// at most three.
	relayAddresses = []netip.Addr{routerAddress.Addr(), netip.MustParseAddr("169.254.77.2"), netip.MustParseAddr("169.254.77.3")}
)

// Names of interfaces.
const (
	jobLink    = "eth0" // in the job's namespace
	routerLink = "job0" // the other end of jobLink, in the router's namespace
	slirpLink  = "tap0"
)

// mtu is large, since slirp4netns has a cost per packet. slirp4netns terminates TCP connections
// itself, so the MTU of the worker's own network does not matter.
const mtu = 65520

// Sysctls of the two namespaces. A new namespace inherits the machine's IPv4 settings, so every
// setting that matters is set here.
var (
	jobSettings = []string{
		"ipv6/conf/default/disable_ipv6=1",                                          // the loopback interface keeps ::1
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
		pair.Name = routerLink
		pair.MTU = mtu
		pair.PeerName = jobLink
		pair.PeerNamespace = netlink.NsFd(job.Fd())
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
		// Refuse link-local addresses here too. TCP takes a second to notice the router's refusal,
		// and cloud libraries query such an address at every start.
		return errors.Join(netlink.RouteAdd(&netlink.Route{
			Dst:  toIPNet(linkLocal),
			Type: unix.RTN_PROHIBIT,
		}), addDefaultRoute(link, routerAddress.Addr()))
	})
}

// addSlirpLink makes the interface that slirp4netns will use. It runs in the router's namespace. If
// slirp4netns made the interface, the kernel would remove it when that process ends, which delays
// the job's result by some 30 ms. An interface that we make is removed with the namespace, in the
// background.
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

// routeToSlirp adds the router's default route to slirp4netns, which connects the network to the
// outside. It runs in the router's namespace.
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

// addDefaultRoute adds a default route with a low priority, so that even a route that refuses
// 0.0.0.0/0 takes precedence.
func addDefaultRoute(link netlink.Link, gateway netip.Addr) error {
	err := netlink.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Gw: gateway.AsSlice(), Flags: unix.RTNH_F_ONLINK, Priority: 100})
	if err != nil {
		return fmt.Errorf("add a route through %s: %w", link.Attrs().Name, err)
	}
	return nil
}
