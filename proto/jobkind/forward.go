package jobkind

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// MaxForwardedPorts is how many ports one request may forward.
const MaxForwardedPorts = 32

var errNoForwarding = errors.New("ports are forwarded only into a job with --allow-shell, or one of weir exec that has no secrets")

// NewForwardGuest returns the guest process that forwards connections to ports of a job.
// Its command is a zero byte, which no real command can be.
func NewForwardGuest(ports []uint32) *pb.GuestProcess {
	return &pb.GuestProcess{Argv: []string{"\x00"}, ForwardedPorts: ports}
}

func checkForward(spec *pb.JobSpec, guest *pb.GuestProcess) error {
	ports := guest.ForwardedPorts
	switch {
	case !TakesGuests(spec):
		return errNoForwarding
	case guest.Terminal != nil || !slices.Equal(guest.Argv, NewForwardGuest(ports).Argv):
		return errors.New("a request that forwards ports cannot have a command or a terminal too")
	case len(ports) > MaxForwardedPorts:
		return fmt.Errorf("more than %d ports are forwarded", MaxForwardedPorts)
	case slices.Min(ports) == 0 || slices.Max(ports) > math.MaxUint16:
		return errors.New("a forwarded port must be between 1 and 65535")
	}
	return nil
}
