//go:build linux

package privatenet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"
)

const (
	dnsPort      = 53
	maxQueries   = 128 // at a time, for each name server and protocol
	queryTimeout = 30 * time.Second
	maxDatagram  = 4096 // the largest DNS message that resolvers ask for
	dnsHeader    = 12   // bytes
)

// Resolver returns the text of /etc/resolv.conf for jobs.
func (n *Network) Resolver() string { return n.resolver }

// Hosts returns the text of /etc/hosts for jobs. It is the worker's, except that the given names
// lead to the network's loopback interface.
func (n *Network) Hosts(local ...string) string {
	var text strings.Builder
	for line := range strings.Lines(n.hosts) {
		line, _, _ = strings.Cut(line, "#")
		fields := slices.DeleteFunc(strings.Fields(line), func(name string) bool {
			return slices.ContainsFunc(local, func(own string) bool { return strings.EqualFold(own, name) })
		})
		if len(fields) > 1 {
			fmt.Fprintln(&text, strings.Join(fields, " "))
		}
	}
	for _, name := range local { // Add these last, so that 127.0.0.1 still resolves back to localhost.
		fmt.Fprintf(&text, "127.0.0.1 %s\n", name)
	}
	return text.String()
}

// translateResolver returns the name servers of a resolv.conf, and its text with relays in their place.
func translateResolver(text string) (servers []netip.Addr, translated string) {
	var rest string
	for line := range strings.Lines(text) {
		switch fields := strings.Fields(line); {
		case len(fields) < 2:
		case fields[0] == "nameserver":
			if server, err := netip.ParseAddr(fields[1]); err == nil && len(servers) < len(relayAddresses) {
				servers = append(servers, server)
			}
		case slices.Contains([]string{"search", "domain", "options"}, fields[0]):
			rest += strings.Join(fields, " ") + "\n"
		}
	}
	if len(servers) == 0 {
		// the default of resolvers when no name server is listed
		servers = append(servers, netip.MustParseAddr("127.0.0.1"))
	}
	for i := range servers {
		translated += fmt.Sprintf("nameserver %s\n", relayAddresses[i])
	}
	return servers, translated + rest
}

func readOptional(file string) (string, error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return string(text), err
}

// relayNames relays the job's DNS queries to the worker's name servers until life ends. Those
// servers are often at addresses that the job cannot reach. The DNS relay of slirp4netns is not
// enough: it uses only the first server, and only IPv4.
func (n *Network) relayNames(life context.Context) error {
	text, err := readOptional("/etc/resolv.conf")
	if err != nil {
		return err
	}
	if n.hosts, err = readOptional("/etc/hosts"); err != nil {
		return err
	}
	var servers []netip.Addr
	servers, n.resolver = translateResolver(text)
	return RunIn(n.router, func() error {
		for i, server := range servers {
			from, to := netip.AddrPortFrom(relayAddresses[i], dnsPort), netip.AddrPortFrom(server, dnsPort).String()
			datagrams, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(from))
			if err != nil {
				return err
			}
			context.AfterFunc(life, func() { _ = datagrams.Close() })
			n.background.Go(func() { n.relayDatagrams(life, datagrams, to) })
			streams, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(from))
			if err != nil {
				return err
			}
			context.AfterFunc(life, func() { _ = streams.Close() })
			n.background.Go(func() { n.relayStreams(life, streams, to) })
		}
		return nil
	})
}

// startQuery waits for a free element of slots, and then calls relay in the background with a
// connection to a name server. relay gets nil if the server cannot be reached. The connection is
// closed after queryTimeout.
func (n *Network) startQuery(life context.Context, slots chan struct{}, network, server string, relay func(net.Conn)) {
	slots <- struct{}{}
	n.background.Go(func() {
		defer func() { <-slots }()
		ctx, cancel := context.WithTimeout(life, queryTimeout)
		defer cancel()
		conn, err := new(net.Dialer).DialContext(ctx, network, server)
		if err == nil {
			context.AfterFunc(ctx, func() { _ = conn.Close() })
		}
		relay(conn)
	})
}

func (n *Network) relayDatagrams(life context.Context, from *net.UDPConn, server string) {
	slots := make(chan struct{}, maxQueries)
	for life.Err() == nil {
		query := make([]byte, maxDatagram)
		size, job, err := from.ReadFromUDPAddrPort(query)
		if err != nil || size < dnsHeader || job.Addr() != jobAddress.Addr() {
			continue
		}
		n.startQuery(life, slots, "udp", server, func(to net.Conn) {
			// if the answer is lost, the job asks again
			_, _ = from.WriteToUDPAddrPort(askServer(to, query[:size]), job)
		})
	}
}

// askServer returns the answer to a query. Without one it reports a server failure, after which
// resolvers try their next server at once.
func askServer(server net.Conn, query []byte) []byte {
	if server != nil {
		answer := make([]byte, maxDatagram)
		if _, err := server.Write(query); err == nil {
			if size, err := server.Read(answer); err == nil {
				return answer[:size]
			}
		}
	}
	const isAnswer, serverFailure = 0x80, 2
	query[2] = query[2] | isAnswer
	query[3] = serverFailure
	return query
}

func (n *Network) relayStreams(life context.Context, from *net.TCPListener, server string) {
	slots := make(chan struct{}, maxQueries)
	for life.Err() == nil {
		job, err := from.AcceptTCP()
		if err != nil { // The listener is closed, or the worker is out of file descriptors.
			select {
			case <-life.Done():
			case <-time.After(time.Second):
			}
			continue
		}
		n.startQuery(life, slots, "tcp", server, func(to net.Conn) {
			defer job.Close()
			if to == nil {
				return
			}
			defer context.AfterFunc(life, func() { _ = job.Close() })()
			_ = job.SetDeadline(time.Now().Add(queryTimeout))
			n.background.Go(func() {
				_, _ = io.Copy(to, job) // on error the connection ends, which is all that the job needs to know
				_ = to.(*net.TCPConn).CloseWrite()
			})
			_, _ = io.Copy(job, to)
		})
	}
}
