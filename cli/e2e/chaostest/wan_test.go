//go:build linux

package chaostest

import (
	"bytes"
	"context"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/network/netsim"
)

// wanDelay is the delay each way.
var wanDelay = 15 * time.Millisecond

const (
	wanMTU = 9000 // large packets mean less work for the simulated WAN
	// maxQueueing is how long a packet may wait for a line with limited bandwidth. As on a router,
	// packets that would wait longer are dropped.
	maxQueueing = 200 * time.Millisecond
)

// link is one direction between two sites.
type link struct{ from, to string }

// siteLinks are the two directions of a site's connection to all other sites.
type siteLinks struct{ out, in netsim.Link }

// wan simulates the network between sites: it delays, rate-limits or drops packets. Each host sends
// its packets through a TUN device, because many kernels lack netem.
type wan struct {
	devices map[string]*os.File // each host's TUN device, by host name
	hosts   map[netip.Addr]string
	queues  map[link]chan netsim.Packet
	sites   map[string]*siteLinks

	mu    sync.Mutex
	delay time.Duration
	isCut map[link]bool
}

// startWAN routes the traffic between sites through a new wan. Traffic within a site stays on the
// bridge.
func (w *world) startWAN() {
	n := &wan{devices: map[string]*os.File{}, hosts: map[netip.Addr]string{}, queues: map[link]chan netsim.Packet{},
		delay: wanDelay, isCut: map[link]bool{}, sites: map[string]*siteLinks{}}
	for host, site := range siteOf {
		n.devices[host], n.hosts[netip.MustParseAddr(address[host])] = w.makeTUN(host), host
		n.sites[site] = &siteLinks{}
		for other, otherSite := range siteOf {
			if otherSite != site {
				w.runShell("ip -n %s route add %s dev wan src %s", host, address[other], address[host])
				n.queues[link{site, otherSite}] = make(chan netsim.Packet, 4096)
			}
		}
	}
	running, stop := context.WithCancel(context.Background())
	var relays sync.WaitGroup
	for host := range n.devices {
		relays.Go(func() { n.readPackets(host) })
	}
	for _, queue := range n.queues {
		relays.Go(func() { netsim.Deliver(running, queue) })
	}
	w.t.Cleanup(func() {
		stop()
		for _, device := range n.devices {
			device.Close()
		}
		relays.Wait()
	})
	w.wan = n
}

// makeTUN creates a TUN device named "wan" on a host, and returns the file through which the test
// reads and writes its packets.
func (w *world) makeTUN(host string) *os.File {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	w.Must(err)
	request, err := unix.NewIfreq("wan")
	w.Must(err)
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	w.Must(unix.IoctlIfreq(fd, unix.TUNSETIFF, request))
	w.runShell("ip link set wan netns %[1]s; ip -n %[1]s link set wan mtu %[2]d txqueuelen 4096 up", host, wanMTU)
	return os.NewFile(uintptr(fd), "wan of "+host)
}

// readPackets queues what a host sends, until its device is closed.
func (n *wan) readPackets(host string) {
	buffer := make([]byte, wanMTU)
	for {
		size, err := n.devices[host].Read(buffer)
		if err != nil {
			return
		}
		const ipv4HeaderBytes = 20 // the header's last four bytes are the destination address
		if size < ipv4HeaderBytes || buffer[0]>>4 != 4 {
			continue
		}
		receiver := n.hosts[netip.AddrFrom4([4]byte(buffer[ipv4HeaderBytes-4:]))]
		l := link{siteOf[host], siteOf[receiver]}
		due, ok := n.schedulePacket(l, size)
		if !ok {
			continue
		}
		select {
		case n.queues[l] <- netsim.Packet{Data: bytes.Clone(buffer[:size]), To: n.devices[receiver], Due: due}:
		default: // the queue is full, so drop the packet
		}
	}
}

// schedulePacket returns when a packet arrives, or false if it is dropped.
func (n *wan) schedulePacket(l link, size int) (due time.Time, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isCut[l] || n.queues[l] == nil {
		return due, false
	}
	due = time.Now()
	for _, hop := range []*netsim.Link{&n.sites[l.from].out, &n.sites[l.to].in} {
		if hop.Backlog(due) > maxQueueing {
			return due, false
		}
		due = hop.Enqueue(due, size)
	}
	return due.Add(n.delay), true
}

func (n *wan) cutLinks(links ...link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range links {
		n.isCut[l] = true
	}
}

func (n *wan) limitLine(site string, bitRate int) {
	n.sites[site].out.SetRate(bitRate / 8)
	n.sites[site].in.SetRate(bitRate / 8)
}

// removeDelay switches off the delay between sites, to speed up the preparation of a fault.
func (n *wan) removeDelay() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = 0
}

// heal restores all links, and the default delay and bandwidth.
func (n *wan) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = wanDelay
	clear(n.isCut)
	for site := range n.sites {
		n.limitLine(site, 0)
	}
}
