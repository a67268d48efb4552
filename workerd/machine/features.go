package machine

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
	"github.com/weirbuild/weir/workerd/internal/dirs/secretdir"
	"github.com/weirbuild/weir/workerd/watchdog"
)

// networkKinds are the kinds of job that can have a private network.
var networkKinds = []string{"command", "sandbox", "obuilder"}

// findWorkingNetworks returns the features of private networks that the report's kinds of job can use.
func findWorkingNetworks(r *Report) (working jobkind.Features) {
	if r.Missing[jobkind.PrivateNetwork] != "" {
		return 0
	}
	for _, k := range r.Kinds {
		if len(k.Missing) == 0 && slices.Contains(networkKinds, k.Name) {
			working |= jobkind.PrivateNetwork
		}
		if len(k.Missing) == 0 && k.Name == "sandbox" {
			working |= jobkind.Services
		}
	}
	return working
}

// findMissingFeatures returns the features of jobs that a worker on this machine would not announce.
func (c *checker) findMissingFeatures(ctx context.Context, parts []Part) executor.Missing {
	missing := executor.Missing{}
	missing.Add(jobkind.ConcurrencyKey, watchdog.Check())
	if c.runner != nil {
		missing.Add(jobkind.ConcurrencyKey, c.runner.Mode.CheckComplete())
	}
	area, err := secretdir.Open(c.scratch)
	missing.Add(jobkind.Secrets, err)
	if err == nil {
		area.Close()
	}
	if runtime.GOOS != "linux" {
		missing.Add(jobkind.Limits, errors.New("that needs Linux"))
	}
	if c.isAsked(networkKinds...) {
		missing.Add(jobkind.PrivateNetwork|jobkind.Services, privatenet.Probe(ctx))
	}
	var forLimits []string
	for _, p := range parts {
		if !p.OK && (p.Name == "root" || p.Name == "cgroups") {
			forLimits = append(forLimits, p.Name)
		}
	}
	if len(forLimits) > 0 {
		missing.Add(jobkind.Limits, errors.New("missing: "+strings.Join(forLimits, ", ")))
	}
	return missing
}
