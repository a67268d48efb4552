//go:build linux

package clustertest

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// All disks are replaced one after the other, each as soon as the previous node reports that it is
// ready. Every job and its log must survive.
func TestDisksReplacedOneAfterTheOther(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	ledger := runWorkload(t, c, 60, func() {})
	ledger.awaitFinishedJobs() // no worker has a log any more
	for _, n := range c.Nodes {
		n.Stop()
		n.Wipe()
		n.Start()
		c.Wait(n.Name+" to vote again", func() bool { return countVoters(c) == 3 })
		c.awaitReady(n)
	}
	ledger.Verify(c.Admin)
}
