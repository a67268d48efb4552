//go:build linux

package engines

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd"
)

func TestNetworkFlags(t *testing.T) {
	err := withFlags(t, "--host-network=none", "--private-network-deny=10.0.0.0/8,lan", "--service-timeout=0").Check(workerd.Config{})
	for _, want := range []string{`--host-network "none" is unknown`, `--private-network-deny: "lan" is no range`, "--service-timeout is 0s"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// A worker without slirp4netns starts, unless --host-network is private: it would then have to give
// jobs the host's network.
func TestWorkerWithoutPrivateNetworks(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for network, starts := range map[string]bool{"host": true, "private": false} {
		x := withFlags(t, "--host-network="+network)
		testenv.Must(t, x.networks.checkFlags())
		if err := x.probeNetworks(t.Context()); (err == nil) != starts || x.networks.policy.Unavailable == nil {
			t.Errorf("--host-network %s: %v, %v", network, err, x.networks.policy.Unavailable)
		}
	}
}
