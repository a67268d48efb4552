//go:build linux

package chaostest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
)

var (
	sites = []string{"a", "b", "c"}
	// siteOf maps each host to its site. It is empty if the layout has only one site. The clients
	// belong to no site, and reach all sites without delay.
	siteOf = map[string]string{}
)

const (
	stableAfter = 2 * time.Second
	// reactionTime is long enough for autopilot to notice a silent node, and to move its vote.
	reactionTime = 3 * stableAfter
	// maxSiteOutage is the longest time that a submit may take after a site is lost. It is
	// generous, but shorter than TCP takes to notice a dead peer.
	maxSiteOutage = 100 * time.Second
	slowLinkRate  = 10_000_000 // bits per second
)

func isAcrossSites() bool { return len(siteOf) > 0 }

// placeHosts sets up the lists of hosts for a layout such as 2+2+1, which gives the number of nodes
// in each site. Each site gets one worker.
func placeHosts(layout string) error {
	if layout == "3" {
		return nil
	}
	if isCrowded() {
		placeCrowdedHosts()
		return nil
	}
	if hasGateways() {
		placeGatewayHosts()
		return nil
	}
	if layout == "soak" {
		return placeSoakHosts()
	}
	counts := strings.Split(layout, "+")
	nodes, workers = nil, nil
	for i, text := range counts {
		count, _ := strconv.Atoi(text) // invalid text gives 0, which is refused below
		if len(counts) != len(sites) || count < 1 || count > 3 {
			return fmt.Errorf("-sites %s: give 3 for one site, crowd, gateways, or one to three nodes for each of three sites, such as 2+2+1", layout)
		}
		for range count {
			node := fmt.Sprint("n", len(nodes)+1)
			address[node], siteOf[node] = fmt.Sprint("192.0.2.", 11+len(nodes)), sites[i]
			nodes = append(nodes, node)
		}
		worker := fmt.Sprint("w", i+1)
		address[worker], siteOf[worker] = fmt.Sprint("192.0.2.", 21+i), sites[i]
		workers = append(workers, worker)
	}
	return nil
}

func (w *world) prepareSites(c *local.Config) {
	w.startWAN()
	c.Profile, c.Flags = "wan", []string{"--snapshot-entries", fmt.Sprint(snapshotEntries)}
	for _, n := range nodes {
		// All nodes use the bolt log store: a leader with the wal store has been seen to serve
		// entries that it had compacted.
		c.NodeFlags[n] = []string{"--zone", siteOf[n]}
	}
}

func workerIn(site string) string { return workers[slices.Index(sites, site)] }

func (w *world) nodesIn(site string) []*local.Node {
	return slices.DeleteFunc(slices.Clone(w.Nodes), func(n *local.Node) bool { return siteOf[n.Name] != site })
}

func bothWays(site, other string) []link { return []link{{site, other}, {other, site}} }

// siteFaults lists the only faults that are injected in a run across sites.
var siteFaults = []fault{
	{"a link between sites fails", func(s injection) { s.failLinks(bothWays(s.site, s.otherSite)...) }},
	{"a link between sites fails one way", func(s injection) { s.failLinks(link{s.site, s.otherSite}) }},
	{"links between sites fail one after another", injection.failLinksInTurn},
	{"a site's links fail one after another", injection.isolateSiteInSteps},
	{"no other site hears a site", func(s injection) { s.isolateSite(link{s.site, s.otherSite}, link{s.site, s.thirdSite}) }},
	{"a site hears no other site", func(s injection) { s.isolateSite(link{s.otherSite, s.site}, link{s.thirdSite, s.site}) }},
	{"a site's line is thin", injection.useSlowLink},
	{"lose a site", func(s injection) { s.loseSite(func() {}) }},
	{"lose a site after a link has failed", injection.loseSiteAfterLink},
	{"lose a site while another's line is thin", injection.loseSiteWithSlowLink},
	{"lose a site, which returns with empty disks", injection.replaceSite},
	{"a node gets a snapshot over a slow line", injection.sendSnapshotSlowly},
	{"lose the leader's site while it sends a snapshot", injection.loseSiteDuringSnapshot},
	{"kill the leader", func(s injection) { s.killNodes(s.leader) }},
	{"kill a follower", func(s injection) { s.killNodes(s.follower) }},
	{"kill a majority", func(s injection) { s.killNodes(s.Nodes[:len(nodes)/2+1]...) }},
	{"restart a node", func(s injection) { s.stopNode(s.node); s.startNode(s.node) }},
	{"freeze the leader", func(s injection) { s.freezeProcess(s.leader.Process, s.holdFault) }},
	{"kill a worker", injection.killWorker},
	{"transfer leadership", func(s injection) { s.runWeirUntilDone("raft transfer") }},
}

// cutAndLetAutopilotReact cuts links, waits for autopilot to react, and checks how the votes are
// then spread over the zones.
func (s injection) cutAndLetAutopilotReact(links ...link) {
	s.wan.cutLinks(links...)
	<-time.After(reactionTime)
	s.checkVotes()
}

// failLinks cuts links for a while. Each site can still reach the others by some route, so no build
// is allowed to restart.
func (s injection) failLinks(links ...link) {
	defer s.wan.heal()
	s.cutAndLetAutopilotReact(links...)
	s.storeArtifacts(s.site)
}

// failLinksInTurn heals a link as the next one fails, so that what the nodes know of each other is out of date.
func (s injection) failLinksInTurn() {
	s.cutAndLetAutopilotReact(bothWays(s.site, s.otherSite)...)
	s.wan.heal()
	s.failLinks(bothWays(s.otherSite, s.thirdSite)...)
}

func (s injection) isolateSiteInSteps() {
	s.cutAndLetAutopilotReact(bothWays(s.site, s.otherSite)...)
	s.isolateSite(bothWays(s.site, s.thirdSite)...)
}

// isolateSite cuts the last links of a site, whose nodes and worker keep running.
func (s injection) isolateSite(links ...link) {
	s.worker = workerIn(s.site)
	defer s.recordDeath(time.Now(), false) // the worker's leases may expire
	defer s.wan.heal()
	s.wan.cutLinks(links...)
	s.holdFault()
	s.storeArtifacts(s.otherSite)
	s.checkVotes()
}

func (s injection) useSlowLink() {
	defer s.wan.heal()
	s.wan.limitLine(s.site, slowLinkRate)
	s.checkCacheRestores(s.saveCache(s.site), s.otherSite)
}

// loseSiteAfterLink cuts the link between two sites, and then shuts down one of them. The remaining
// two sites still reach each other.
func (s injection) loseSiteAfterLink() {
	defer s.wan.heal()
	s.cutAndLetAutopilotReact(bothWays(s.site, s.otherSite)...)
	s.loseSite(func() {})
}

// loseSiteWithSlowLink shuts down one site while another has little bandwidth. The remaining
// majority depends on the slow link, and a file may exist on only one side of that link.
func (s injection) loseSiteWithSlowLink() {
	defer s.wan.heal()
	s.wan.limitLine(s.thirdSite, slowLinkRate)
	s.loseSite(func() {})
}

func (s injection) replaceSite() {
	s.loseSite(func() {
		for _, n := range s.nodesIn(s.site) {
			s.emptyDataDir(n)
		}
	})
	s.waitUntilCopiesAreBack()
}

// waitUntilCopiesAreBack waits until wiped nodes have copied their data back. Before that, losing
// another site would amount to losing two sites.
func (s injection) waitUntilCopiesAreBack() {
	s.waitUntilHealthy()
	for _, n := range s.Nodes {
		s.waitUntilNodeMayStop(n)
	}
}

// loseSite cuts a site's network and kills its processes, just after its worker has saved a cache.
// While the site is down, the other sites must run builds and have all acknowledged data.
// Afterwards the site is started again.
func (s injection) loseSite(beforeReturn func()) {
	s.loseSiteWithCache(s.saveCache(s.site), beforeReturn)
}

func (s injection) loseSiteWithCache(cache savedCache, beforeReturn func()) {
	s.worker = workerIn(s.site)
	defer s.recordDeath(time.Now(), false)
	hosts := []string{s.worker}
	for _, n := range s.nodesIn(s.site) {
		hosts = append(hosts, n.Name)
	}

	// Cut the network before killing the processes, so that peers do not see their connections
	// close.
	s.wan.cutLinks(slices.Concat(bothWays(s.site, s.otherSite), bothWays(s.site, s.thirdSite))...)
	s.runShell("for host in %s; do ip link set $host down; done", strings.Join(hosts, " "))
	for _, host := range hosts {
		s.findProcess(host).Kill()
	}

	if outage := s.load.timeSubmit(); outage > maxSiteOutage {
		s.fail("without site %s, a submit has taken %v", s.site, outage)
	}
	s.checkCacheRestores(cache, s.otherSite)
	s.checkRecentJobs()
	s.checkVotes()

	beforeReturn()
	s.wan.heal()
	s.runShell("for host in %s; do ip link set $host up; done", strings.Join(hosts, " "))
	for _, n := range s.nodesIn(s.site) {
		s.startNode(n)
	}
	s.startWorker(s.worker)
}
