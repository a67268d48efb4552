package cli

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/proto/capability"
)

// env holds a command's streams, clock and common flags. Tests replace the streams and the clock.
type env struct {
	stdin            io.Reader
	stdout           io.Writer
	stderr           io.Writer
	now              func() time.Time
	version          string // of this program
	connect          string
	httpProxy        string
	output           string
	stale            bool
	nodeAddresses    []string // --node
	started          bool     // the command line was valid
	jsonOutputs      []jsonOutput
	cachedCapability capability.Capability
	capabilitySource string
	progress         progressLine
	isAttached       atomic.Bool // a remote process has the streams
	ci               *ciLog      // nil: the output is not formatted for a CI system
}
