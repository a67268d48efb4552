package privatenet

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/protocol/logtext"
)

// Policy holds a worker's settings for private networks. The zero value is the default.
type Policy struct {
	Denied       []netip.Prefix // further ranges that jobs cannot reach
	ReplacesHost bool           // jobs that ask for the host's network get a private one
	Unavailable  error          // the result of Probe
}

// IsPrivate reports whether a job that asks for the named network gets a private one.
func (p Policy) IsPrivate(asked string) bool {
	return asked == spec.PrivateNetwork || (asked == spec.HostNetwork && p.ReplacesHost)
}

// ReplacedNote is the line in the log of a job that does not get the host's network.
const ReplacedNote = logtext.PrivateNetwork + "in place of the host's]"

// ParseRange reads an IPv4 range in CIDR notation, or a single address.
func ParseRange(text string) (netip.Prefix, error) {
	prefix, err := netip.ParsePrefix(text)
	if address, notOne := netip.ParseAddr(text); notOne == nil {
		prefix = netip.PrefixFrom(address, address.BitLen())
		err = nil
	}
	switch {
	case err != nil:
		return prefix, fmt.Errorf("%q is no range of addresses: write it like 10.0.0.0/8 or 10.1.2.3", text)
	case !prefix.Addr().Is4():
		return prefix, fmt.Errorf("%s is IPv6, which private networks never reach: leave it out", text)
	}
	return prefix.Masked(), nil
}

// Probe makes a network and removes it, to find out whether this machine can. It sends nothing.
func Probe(ctx context.Context) error {
	n, err := Policy{}.Open(ctx, func(string) {})
	if err == nil {
		n.Close()
	}
	return err
}
