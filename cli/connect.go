package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
)

// capabilityEnv names the variable that holds the capability when --connect is not given.
const capabilityEnv = "WEIR_CAPABILITY"

// defaultRetryFor is how long a command waits for a cluster that does not answer.
const defaultRetryFor = 5 * time.Minute

// outageTimeout is how long a command keeps waiting while no node answers.
const outageTimeout = time.Minute

// addClientFlags adds the flags that every command that talks to a cluster has.
func (e *env) addClientFlags(c *cobra.Command) {
	c.PersistentFlags().StringVar(&e.connect, "connect", "",
		"`capability`: a file, or its text (default: $"+capabilityEnv+")")
	e.addProxyFlag(c.PersistentFlags())
}

// loadCapability reads the user's capability.
func (e *env) loadCapability() (capability.Capability, error) {
	text, from := e.connect, "--connect"
	if text == "" {
		text, from = os.Getenv(capabilityEnv), capabilityEnv
	}
	if text == "" {
		return capability.Capability{}, usageError("no capability: give --connect FILE or set %s (an admin makes one with `weir cap create`)", capabilityEnv)
	}
	if text == e.capabilitySource { // standard input can be read only once
		return e.cachedCapability, nil
	}
	c, err := capability.From(text)
	if errors.Is(err, fs.ErrNotExist) {
		return c, usageError("%s: %w (an admin makes capabilities with `weir cap create`)", from, err)
	}
	if err != nil {
		return c, usageError("%s: %w", from, err)
	}
	e.capabilitySource, e.cachedCapability = text, c
	return c, nil
}

// newClient connects to the cluster that the user named.
func (e *env) newClient(o client.Options) (*client.Client, error) {
	if o.RetryFor < 0 {
		return nil, usageError("--retry-for %v is negative", o.RetryFor)
	}
	o, err := e.completeOptions(o)
	if err != nil {
		return nil, err
	}
	c, err := e.loadCapability()
	if err != nil {
		return nil, err
	}
	if err := e.applyStale(&c, &o); err != nil {
		return nil, err
	}
	return client.New(c, withMemberCache(c, o))
}

// withClient runs f with a client of the cluster.
func (e *env) withClient(f func(*client.Client) error) error {
	return e.withClientOptions(client.Options{}, f)
}

// withNotifyingClient is like withClient, for commands that wait through an outage and report it.
func (e *env) withNotifyingClient(f func(*client.Client) error) error {
	return e.withClientOptions(client.Options{Notice: e.printNotice}, f)
}

func (e *env) withClientOptions(o client.Options, f func(*client.Client) error) error {
	c, err := e.newClient(o)
	if err != nil {
		return err
	}
	defer c.Close()
	return f(c)
}

// withClientAt runs f with a client that knows only the nodes at these addresses.
func (e *env) withClientAt(addresses []string, f func(*client.Client) error) error {
	c, err := e.loadCapability()
	if err != nil {
		return err
	}
	if c, err = capability.New(c.Token(), addresses, c.Pins()); err != nil {
		return fmt.Errorf("ask the nodes at %s: %w", strings.Join(addresses, ", "), err)
	}
	o, err := e.completeOptions(client.Options{FixedAddresses: true})
	if err != nil {
		return err
	}
	cl, err := client.New(c, o)
	if err != nil {
		return fmt.Errorf("ask the nodes at %s: %w", strings.Join(addresses, ", "), err)
	}
	defer cl.Close()
	return f(cl)
}
