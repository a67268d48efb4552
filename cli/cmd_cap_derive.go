package cli

import (
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
)

type deriveOptions struct {
	file     string
	keysFrom string
	newest   bool
	poolKeys []string
	balancer capfile.Balancers
}

func newCapDerive(e *cmdenv.Env) *cobra.Command {
	var o deriveOptions
	c := &cobra.Command{
		Use: "derive FROM --file NEW", Short: "Make a changed copy of a capability, without the cluster",
		Long: "Make a changed copy of the capability in the file FROM, without contacting the cluster. The copy has the same " +
			"rights, and revoking one revokes both. To revoke workers separately, give each its own capability: " +
			"weir cap create worker --keys-from.",
		Example: "  weir cap derive worker.cap --file worker2.cap\n" +
			"  weir cap derive w7.cap --keys-from worker.cap --file w7-keys.cap\n" +
			"  weir cap derive ci.cap --pool-key linux=3f2c... --file ci-new.cap",
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return deriveCapability(e, args[0], o) },
	}
	f := c.Flags()
	f.StringVar(&o.file, "file", "", "write the capability to this new `file`, mode 0600")
	f.StringVar(&o.keysFrom, "keys-from", "", "copy the pool's keys from the worker capability in this `file` (worker only)")
	f.BoolVar(&o.newest, "newest-key", false, "keep only the newest of the pool's keys (worker only)")
	f.StringArrayVar(&o.poolKeys, "pool-key", nil, "replace the id of the key for a pool's secrets, as `POOL=ID` (submit only)")
	addBalancerFlag(&o.balancer, c)
	_ = c.MarkFlagRequired("file")
	return c
}

func deriveCapability(e *cmdenv.Env, from string, o deriveOptions) error {
	c, err := capability.Load(from)
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if o.keysFrom != "" || o.newest {
		if c, err = deriveKeys(c, from, o); err != nil {
			return err
		}
	}
	if len(o.poolKeys) > 0 {
		pins, err := capfile.ParsePoolKeys(o.poolKeys)
		if err != nil {
			return err
		}
		if c, err = capfile.WithPins(pins)(c); err != nil {
			return err
		}
	}
	if c, err = o.balancer.ApplyTo(c); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if _, err := os.Lstat(o.file); err == nil {
		return cmdenv.UsageError("%s already exists: name a new file, or move that one away", o.file)
	}
	if err := mtls.CreateSecret(o.file, []byte(c.Reveal()+"\n")); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	e.PrintStatus("wrote %s (mode 0600)", o.file)
	return nil
}

func deriveKeys(c capability.Capability, from string, o deriveOptions) (capability.Capability, error) {
	_, keys, err := capfile.LoadWorkerCapability("FROM", from, "")
	if err != nil {
		return c, err
	}
	if o.keysFrom != "" {
		var source capability.Capability
		if source, keys, err = capfile.LoadWorkerCapability("--keys-from", o.keysFrom, c.Param(capability.ParamPool)); err != nil {
			return c, err
		}
		if c, err = capfile.WithTeamsMarkOf(source)(c); err != nil {
			return c, err
		}
	}
	if len(keys) == 0 {
		return c, cmdenv.UsageError("%s has no key of the pool: make one with weir pool rotate-key", strings.TrimSpace(from+" "+o.keysFrom))
	}
	if o.newest {
		keys = keys[:1]
	}
	return capfile.WithKeys(keys...)(c)
}
