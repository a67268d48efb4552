package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// keyAspects are the parts of the key configuration on which all nodes should agree.
var keyAspects = []struct {
	identify func(*pb.NodeKeys) string // returns the same text for nodes that agree
	describe func(*pb.NodeKeys) string
	// remark is a format with three arguments: the names of the majority, this node's description,
	// and the majority's description.
	remark string
}{
	{
		func(k *pb.NodeKeys) string { return sortedText(k.CaPins) }, describeCAs,
		"it trusts different CAs from %s (%s instead of %s): copy the current tls/ca.pem to every node",
	},
	{
		(*pb.NodeKeys).GetRevokedFingerprint, describeRevoked,
		"its list of revoked certificates differs from that of %s (%s instead of %s): copy the current tls/ca.pem to every node",
	},
	{
		describeGossipKeys, describeGossipKeys,
		"it has different gossip keys from %s (%s instead of %s): if a change of keys is under way, finish it; otherwise copy the current " +
			"tls/gossip.key to the node that lacks it, delete gossip-keys.json in its data directory, and restart it. " +
			"A node with none may instead have failed to open its gossip port: see its log",
	},
}

// keyRemarks describes how a node's CAs, revocations and gossip keys differ from those of most nodes.
// Nodes that do not report their keys are left out.
func keyRemarks(n *pb.StatusOfNode, nodes []*pb.StatusOfNode) (all []string) {
	own := n.Status.GetKeys()
	if own == nil {
		return nil
	}
	for _, aspect := range keyAspects {
		largest := findLargestGroup(nodes, aspect.identify)
		usual := largest[0].Status.Keys
		if aspect.identify(own) == aspect.identify(usual) {
			continue
		}
		var names []string
		for _, other := range largest {
			names = append(names, NodeName(other))
		}
		all = append(all, fmt.Sprintf(aspect.remark, strings.Join(slices.Compact(names), ", "), aspect.describe(own), aspect.describe(usual)))
	}
	return all
}

// findLargestGroup returns the largest group of nodes that agree. In a tie, the first to reach that size wins.
func findLargestGroup(nodes []*pb.StatusOfNode, identify func(*pb.NodeKeys) string) (largest []*pb.StatusOfNode) {
	groups := map[string][]*pb.StatusOfNode{}
	for _, n := range nodes {
		if keys := n.Status.GetKeys(); keys != nil {
			id := identify(keys)
			groups[id] = append(groups[id], n)
			if len(groups[id]) > len(largest) {
				largest = groups[id]
			}
		}
	}
	return largest
}

func sortedText(words []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(words))), " and ")
}

func shortFingerprint(text string) string {
	text = strings.TrimPrefix(text, "sha256:")
	return text[:min(len(text), 8)]
}

func describeCAs(k *pb.NodeKeys) string {
	var short []string
	for _, pin := range k.CaPins {
		short = append(short, shortFingerprint(pin))
	}
	return sortedText(short)
}

func describeRevoked(k *pb.NodeKeys) string {
	if k.RevokedCertificates == 0 {
		return "none"
	}
	return ui.Count(int(k.RevokedCertificates), "certificate", "certificates") + " in list " + shortFingerprint(k.RevokedFingerprint)
}

// describeGossipKeys lists the key ids, starting with the one used for encryption.
func describeGossipKeys(k *pb.NodeKeys) string {
	switch ids := k.GossipKeyIds; len(ids) {
	case 0:
		return "none"
	case 1:
		return ids[0]
	default:
		return ids[0] + " and, to receive, " + sortedText(ids[1:])
	}
}
