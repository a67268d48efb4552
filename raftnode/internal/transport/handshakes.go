package transport

import (
	"crypto/tls"
	"errors"
	"runtime"
	"slices"

	"golang.org/x/time/rate"

	"github.com/weirbuild/weir/proto/mtls"
)

// NewAdmission returns a rate limiter for handshakes, or for other work of about a millisecond. Its
// rate leaves most of each CPU free for heartbeats and commits.
func NewAdmission() *rate.Limiter {
	processors := runtime.GOMAXPROCS(0)
	return rate.NewLimiter(rate.Limit(250*processors), 100*processors)
}

var errTooManyHandshakes = errors.New("too many callers connect at once")

// paceHandshakes refuses TLS handshakes beyond a rate limit, before any expensive work; see
// mtls.Busy. Workers have their own limit, so that a flood of workers cannot lock out other
// callers. Raft connections are not limited, so other callers cannot use up a limit that they
// depend on.
func paceHandshakes(config *tls.Config, limit func() *rate.Limiter) *tls.Config {
	workers := limit()
	others := limit()
	paced := config.Clone()
	paced.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		admission := others
		switch {
		case slices.Contains(hello.SupportedProtos, mtls.ProtoRaft):
			return config.GetConfigForClient(hello)
		case slices.Contains(hello.SupportedProtos, mtls.ProtoWorker):
			admission = workers
		}
		if !admission.Allow() {
			return nil, errTooManyHandshakes
		}
		return config.GetConfigForClient(hello)
	}
	return paced
}
