package scheduler

import (
	"fmt"
	"slices"
	"testing"
)

// Every node's service discovery assigns a worker to the same node, and each node gets a share of
// the workers. A node that listens only on loopback serves all workers itself.
func TestEachWorkerIsScrapedOnce(t *testing.T) {
	nodes := []targetGroup{{Targets: []string{"a:7001"}}, {Targets: []string{"b:7001"}}, {Targets: []string{"c:7001"}}}
	reversed := slices.Clone(nodes)
	slices.Reverse(reversed)
	shares := map[string]int{}
	for i := range 300 {
		worker := fmt.Sprint("/pool/p/worker/w", i)
		address := scrapeAddress(worker, scrapeAddresses("[::]:7001", "a:7001", nodes))
		if other := scrapeAddress(worker, scrapeAddresses("0.0.0.0:7001", "b:7001", reversed)); other != address {
			t.Errorf("%s is scraped through %s according to one node, and through %s according to another", worker, address, other)
		}
		shares[address]++
	}
	for _, n := range nodes {
		if share := shares[n.Targets[0]]; share < 50 {
			t.Errorf("%s has %d of 300 workers", n.Targets[0], share)
		}
	}
	if d := scrapeAddresses("127.0.0.1:7001", "localhost:7001", nodes); !slices.Equal(d, []string{"localhost:7001"}) {
		t.Errorf("pages of a node that listens on loopback are scraped at %v", d)
	}
}
