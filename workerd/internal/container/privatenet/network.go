//go:build linux

package privatenet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
)

// Network is a private network.
type Network struct {
	job, router *os.File // the network namespaces of the job and of the router
	resolver    string
	hosts       string // the text of the worker's /etc/hosts

	stop       context.CancelCauseFunc
	background sync.WaitGroup
}

var errClosed = errors.New("the network was closed")

// Open makes a network, which lasts until Close even if ctx ends. If it loses its connection to the
// outside, note is called once, from another goroutine, with a line for the job's log.
func (p Policy) Open(ctx context.Context, note func(line string)) (*Network, error) {
	program, err := findSlirp()
	if err != nil {
		return nil, err
	}
	life, stop := context.WithCancelCause(context.Background())
	n := &Network{stop: stop}
	if err := n.connectToOutside(ctx, life, program, p.Denied, note); err != nil {
		n.Close()
		return nil, fmt.Errorf("make a private network: %w", err)
	}
	return n, nil
}

// connectToOutside makes the parts of the network. Those that keep running do so until life ends.
func (n *Network) connectToOutside(ctx, life context.Context, program string, denied []netip.Prefix, note func(string)) (err error) {
	if n.router, err = newNamespace(routerSettings); err != nil {
		return err
	}
	if err := RunIn(n.router, addSlirpLink); err != nil {
		return err
	}
	helper, err := startSlirp(life, program, n.router) // slirp4netns starts up while the rest is set up
	if err != nil {
		return err
	}
	isConnected := make(chan bool, 1)
	defer func() { isConnected <- err == nil }()
	n.background.Go(func() {
		why := helper.wait()
		if <-isConnected && !errors.Is(context.Cause(life), errClosed) {
			_ = RunIn(n.router, removeSlirpLink) // without this, connections would time out instead of failing at once
			note(fmt.Sprintf("[the private network has lost its connection to the outside: %v]", cmp.Or(context.Cause(life), why)))
		}
	})
	if n.job, err = newNamespace(jobSettings); err != nil {
		return err
	}
	if err := linkNamespaces(n.job, n.router); err != nil {
		return err
	}
	if err := n.relayNames(life); err != nil {
		return err
	}
	if err := n.refuseRanges(life, denied); err != nil {
		return err
	}
	if err := helper.awaitReady(ctx); err != nil {
		return err
	}
	return RunIn(n.router, routeToSlirp)
}

// Close removes the network. The namespace itself goes with its last process.
func (n *Network) Close() {
	n.stop(errClosed)
	n.background.Wait()
	_ = n.job.Close()
	_ = n.router.Close() // either file may be nil, which Close accepts
}

// Path returns a path by which other root processes can open the network namespace for jobs.
func (n *Network) Path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), n.job.Fd()) }

// IsListening reports whether a TCP port of the network's 127.0.0.1 accepts a connection.
func (n *Network) IsListening(ctx context.Context, port uint16) bool {
	return n.acceptsConnection(ctx, "127.0.0.1", port)
}

// IsListeningOnAll is like IsListening, but ignores a server that listens only at 127.0.0.1.
func (n *Network) IsListeningOnAll(ctx context.Context, port uint16) bool {
	return n.acceptsConnection(ctx, "127.0.0.2", port)
}

// IsListeningAtInterface is like IsListening, for InterfaceAddress.
func (n *Network) IsListeningAtInterface(ctx context.Context, port uint16) bool {
	return n.acceptsConnection(ctx, InterfaceAddress(), port)
}

// InterfaceAddress returns the address of eth0 in every private network.
func InterfaceAddress() string { return jobAddress.Addr().String() }

func (n *Network) acceptsConnection(ctx context.Context, address string, port uint16) bool {
	return nil == RunIn(n.job, func() error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp4", fmt.Sprintf("%s:%d", address, port))
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
