package engines

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// NetworkFlagNames names the flags for the networks of jobs, for the help text.
const NetworkFlagNames = "host-network private-network-deny service-timeout"

// networks holds the flags for the networks of jobs.
type networks struct {
	host           string
	denied         []string
	serviceTimeout time.Duration

	policy privatenet.Policy
}

func (n *networks) addFlags(f *pflag.FlagSet) {
	f.StringVar(&n.host, "host-network", spec.HostNetwork,
		"`network` for jobs and OBuilder steps that ask for the host's, "+
			"and for commands on the host that ask for none in particular: host or private")
	f.StringSliceVar(&n.denied, "private-network-deny", nil,
		"further IPv4 `ranges` that jobs in a private network cannot reach, e.g. 10.0.0.0/8")
	f.DurationVar(&n.serviceTimeout, "service-timeout", 2*time.Minute, "`time` that a job waits for the ports of its services")
}

func (n *networks) checkFlags() error {
	var errs []error
	if n.host != spec.HostNetwork && n.host != spec.PrivateNetwork {
		errs = append(errs, fmt.Errorf("--host-network %q is unknown: use host or private", n.host))
	}
	if n.serviceTimeout <= 0 {
		errs = append(errs, fmt.Errorf("--service-timeout is %v: give a positive time, such as 2m", n.serviceTimeout))
	}
	n.policy = privatenet.Policy{ReplacesHost: n.host == spec.PrivateNetwork}
	for _, text := range n.denied {
		prefix, err := privatenet.ParseRange(text)
		if err != nil {
			errs = append(errs, fmt.Errorf("--private-network-deny: %w", err))
		}
		n.policy.Denied = append(n.policy.Denied, prefix)
	}
	return errors.Join(errs...)
}

// probeNetworks finds out whether jobs can have private networks. If they cannot and --host-network
// is private, it returns an error, so that the worker does not start.
func (es *Engines) probeNetworks(ctx context.Context) error {
	p := &es.networks.policy
	p.Unavailable = privatenet.Probe(ctx)
	runsCommands := slices.ContainsFunc(es.allowedKinds(), func(k *Kind) bool { return k.Name == "command" })
	if p.Unavailable == nil && runsCommands && !es.runner.Mode.HasNamespaces() {
		p.Unavailable = fmt.Errorf("private networks need a mount namespace for each command: %w", es.runner.FallbackReason)
	}
	if p.ReplacesHost && p.Unavailable != nil {
		return misconfig.Errorf("--host-network private: %w", p.Unavailable)
	}
	return nil
}
