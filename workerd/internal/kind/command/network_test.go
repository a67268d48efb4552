//go:build linux

package command

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
	world "github.com/weirbuild/weir/workerd/internal/container/privatenet/privatenettest"
	"github.com/weirbuild/weir/workerd/supervise"
)

func TestPrivateNetworkOfHostJobs(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		nc := &pb.EnvVar{Name: "NC", Value: testenv.Need(t, "busybox", "busybox-static") + " nc"}
		r := &supervise.Runner{Mode: supervise.Namespace}
		t.Cleanup(r.Close)
		for _, c := range []struct {
			network  string
			replaced bool
			want     string
		}{
			{"private", false, world.Reached + "127.0.0.1\n"},
			{"", false, "\n127.0.0.1: 127.0.0.1.\n"}, // runs on the same supervisor as the job before
			{"", true, privatenet.ReplacedNote + "\n" + world.Reached},
		} {
			e := newExecutor(t, r, func(config *Config) { config.Networks.ReplacesHost = c.replaced })
			spec := script(world.Script+`; getent ahostsv4 $(uname -n) | head -c 9; echo`, nc)
			spec.GetCommand().Network = c.network
			if _, log := run(t, e, spec); !strings.Contains(log, c.want) {
				t.Errorf("network %q, replaced %v: the log lacks %q:\n%s", c.network, c.replaced, c.want, log)
			}
			wantNothingLeft(t, e)
		}
	})
}
