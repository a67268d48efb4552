package scheduler

import (
	"fmt"
	"slices"

	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// describeKeys returns the fingerprints of what a node trusts, and warnings about files that it does not use.
func describeKeys(tls mtls.State, gossip raftnode.GossipKeyState) (keys *pb.NodeKeys, warnings []string) {
	keys = &pb.NodeKeys{
		CaPins: tls.CAs, RevokedCertificates: uint32(tls.Revoked), RevokedFingerprint: tls.RevokedID, TlsRefusal: tls.Refused,
		GossipKeyIds: gossip.InUse, GossipRefusal: gossip.Refused,
	}
	if tls.Refused != "" {
		warnings = append(warnings, fmt.Sprintf("it refuses its new TLS files, "+
			"keeps using the previous certificate and CAs, and would not start again (%s): "+
			"copy its current certificate, key and ca.pem to its --tls-dir before you restart it", tls.Refused))
	}
	switch {
	case gossip.Refused != "":
		warnings = append(warnings, fmt.Sprintf("it cannot use its gossip key file (%s): copy the current tls/gossip.key to it", gossip.Refused))
	case gossip.InFile != "" && len(gossip.InUse) > 0 && !slices.Contains(gossip.InUse, gossip.InFile):
		warnings = append(warnings, fmt.Sprintf("its gossip key file has the key %s, which it does not use, but would after a reset: "+
			"copy the current tls/gossip.key to it; "+
			"if it has that file already, delete gossip-keys.json in its data directory and restart it", gossip.InFile))
	}
	return keys, warnings
}
