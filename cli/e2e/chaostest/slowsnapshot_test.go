//go:build linux

package chaostest

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	snapshotEntries = 200
	trailingEntries = 64
	// At slowLineRate, a snapshot with this padding takes longer than the wan profile allows for a call.
	paddingJobs  = 24
	paddingBytes = 90_000    // for each job, before it is encoded
	slowLineRate = 2_000_000 // bits per second
)

// writeShortLogOverlay returns a file for go build -overlay that makes nodes keep only
// trailingEntries log entries before a snapshot. With the usual number, it would take a quarter of
// an hour for a node to fall far enough behind to need a snapshot.
func writeShortLogOverlay(dir string) (string, error) {
	const setting = "cmp.Or(c.TrailingLogs, "
	return writeOverlay(dir, "raftnode/config.go", setting, fmt.Sprint(setting, trailingEntries, ", "))
}

func (s injection) sendSnapshotSlowly() {
	defer s.wan.heal()
	n := s.findFarNode()
	s.leaveNodeBehind(n)
	s.awaitLogLine(n, "Installed remote snapshot", func() { s.startBehindSlowLine(n) })
}

// loseSiteDuringSnapshot shuts down a site while a node elsewhere is still receiving a snapshot.
// The remaining majority may need that node's vote.
func (s injection) loseSiteDuringSnapshot() {
	defer s.wan.heal()
	n := s.findFarNode()
	s.site, s.thirdSite = siteOf[s.leader.Name], siteOf[n.Name]
	for _, site := range sites {
		if site != s.site && site != s.thirdSite {
			s.otherSite = site
		}
	}
	s.leaveNodeBehind(n)
	cache := s.saveCache(s.site)
	s.awaitLogLine(n, "creating new snapshot", func() { s.startBehindSlowLine(n) })
	from := time.Now()
	s.loseSiteWithCache(cache, func() {
		if len(s.nodesIn(s.thirdSite)) == 1 { // nothing commits until n has its snapshot
			s.blackouts = append(s.blackouts, blackout{from, time.Now()})
		}
	})
}

// findFarNode returns a node outside the leader's site. It prefers the last node, whose site has
// the fewest nodes.
func (s injection) findFarNode() *local.Node {
	if last := s.Nodes[len(s.Nodes)-1]; siteOf[last.Name] != siteOf[s.leader.Name] {
		return last
	}
	return s.Nodes[0]
}

// leaveNodeBehind stops n until the leader has compacted the log entries that n needs next, so that
// n will need a snapshot.
func (s injection) leaveNodeBehind(n *local.Node) {
	s.wan.removeDelay()
	defer s.wan.heal()
	s.padState()
	s.stopNode(n)
	needed := s.status(s.leader).LastIndex + 1
	s.waitFor(func() error {
		for range 20 {
			if _, err := s.AdminClient.Members().SetAutopilot(s.t.Context(),
				&pb.AutopilotSettings{StableAfterMs: new(stableAfter.Milliseconds())}); err != nil {
				return err
			}
		}
		for _, other := range s.Nodes { // check every node, because any node may become the leader
			if other != n && s.status(other).SnapshotIndex < needed+trailingEntries {
				return fmt.Errorf("%s still has entry %d", other.Name, needed)
			}
		}
		return nil
	})
}

func (s injection) startBehindSlowLine(n *local.Node) {
	s.wan.limitLine(siteOf[n.Name], slowLineRate)
	s.startNode(n)
}

// awaitLogLine calls cause, and then waits until text appears in n's log. The text is a message
// about the snapshot that n receives.
func (w *world) awaitLogLine(n *local.Node, text string, cause func()) {
	before, err := os.Stat(n.Process.Log)
	w.Must(err)
	cause()
	w.waitFor(func() error {
		isReady := w.status(n).Ready
		log, err := os.ReadFile(n.Process.Log)
		switch {
		case err != nil || bytes.Contains(log[before.Size():], []byte(text)):
			return err
		case isReady:
			w.t.Logf("%s has caught up without a snapshot", n.Name)
			return nil
		}
		return fmt.Errorf("%s has not logged %q", n.Name, text)
	})
}

// padState makes the cluster's state, and so its snapshots, large. Only the first call does
// anything.
func (w *world) padState() {
	if w.hasLargeState {
		return
	}
	w.hasLargeState = true
	for range paddingJobs {
		padding := make([]byte, paddingBytes)
		_, _ = rand.Read(padding) // it never fails
		command := &pb.CommandJob{Argv: []string{"true", base64.StdEncoding.EncodeToString(padding)}}
		_, err := w.AdminClient.Submit(w.t.Context(), &pb.SubmitRequest{
			Pool:   "p",
			Client: "ci",
			Spec:   &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: command}},
		})
		w.Must(err)
	}
}
