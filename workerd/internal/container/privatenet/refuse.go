//go:build linux

package privatenet

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

var linkLocal = netip.MustParsePrefix("169.254.0.0/16")

// neverReached are the ranges that lead to the worker or its link on every machine.
var neverReached = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"), netip.MustParsePrefix("127.0.0.0/8"), linkLocal, netip.MustParsePrefix("224.0.0.0/4"),
}

// engineBridges are the interfaces behind which Docker and BuildKit run the steps of other jobs.
var engineBridges = []string{"docker0", "buildkit0"}

// refuseRanges makes the router refuse the ranges that jobs must not reach, and keeps them up to
// date with the worker's addresses until life ends. If an update fails, it disconnects the network
// from the outside.
func (n *Network) refuseRanges(life context.Context, denied []netip.Prefix) error {
	changes, err := subscribeToRoutes() // subscribe before the first update, so that no change is missed
	if err != nil {
		return fmt.Errorf("watch the worker's addresses: %w", err)
	}
	context.AfterFunc(life, func() { _ = changes.Close() })
	r := &refusals{router: n.router, fixed: slices.Concat(neverReached, denied)}
	if err := r.updateRoutes(); err != nil {
		return err
	}
	n.background.Go(func() {
		for {
			_, err := changes.Read(make([]byte, 1)) // the message only signals a change; its content does not matter
			if err == nil || errors.Is(err, unix.ENOBUFS) {
				err = r.updateRoutes()
			}
			if err != nil {
				n.stop(err)
				return
			}
		}
	})
	return nil
}

// subscribeToRoutes returns a socket with a message for each change of the worker's routes. That
// covers changes of its addresses too, since each address has a route.
func subscribeToRoutes() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	// With the smallest buffer, a burst of changes causes only a few updates.
	err = errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 0),
		unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_IPV4_ROUTE}))
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "changes of routes"), nil
}

// refusals are the routes with which a router refuses packets.
type refusals struct {
	router  *os.File
	fixed   []netip.Prefix
	current map[netip.Prefix]bool
}

// updateRoutes refuses the fixed ranges and those that the worker has now.
func (r *refusals) updateRoutes() error {
	own, err := listWorkerRanges()
	for tries := 1; errors.Is(err, netlink.ErrDumpInterrupted) && tries < 100; tries++ {
		own, err = listWorkerRanges()
	}
	if err != nil {
		return fmt.Errorf("list the worker's addresses: %w", err)
	}
	wanted := map[netip.Prefix]bool{}
	for _, p := range slices.Concat(r.fixed, own) {
		if p.Bits() <= linkLocal.Bits() || !linkLocal.Contains(p.Addr()) {
			// Skip ranges inside the link-local range. They are refused already, and a more
			// specific route might block the job's own address.
			wanted[p] = true
		}
	}
	previous := r.current
	r.current = wanted
	return RunIn(r.router, func() error {
		return errors.Join(changeRefusals(netlink.RouteAdd, wanted, previous), changeRefusals(netlink.RouteDel, previous, wanted))
	})
}

// changeRefusals adds or deletes the routes for the ranges that are not among the exceptions.
func changeRefusals(change func(*netlink.Route) error, ranges, except map[netip.Prefix]bool) error {
	for p := range ranges {
		if except[p] {
			continue
		}
		if err := change(&netlink.Route{Dst: toIPNet(p), Type: unix.RTN_PROHIBIT}); err != nil {
			return fmt.Errorf("change the route for %s: %w", p, err)
		}
	}
	return nil
}

// listWorkerRanges returns the address ranges that are local to the worker, and the ranges of
// engineBridges.
func listWorkerRanges() (ranges []netip.Prefix, err error) {
	var bridges []int
	for _, name := range engineBridges {
		link, err := netlink.LinkByName(name)
		if err == nil {
			bridges = append(bridges, link.Attrs().Index)
		} else if _, isMissing := errors.AsType[netlink.LinkNotFoundError](err); !isMissing {
			return nil, err
		}
	}
	allTables := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
	err = netlink.RouteListFilteredIter(netlink.FAMILY_V4, allTables, netlink.RT_FILTER_TABLE, func(route netlink.Route) bool {
		if route.Table == unix.RT_TABLE_LOCAL || (route.Scope == netlink.SCOPE_LINK && slices.Contains(bridges, route.LinkIndex)) {
			if p, err := netip.ParsePrefix(route.Dst.String()); err == nil {
				ranges = append(ranges, p)
			}
		}
		return true
	})
	return ranges, err
}
