package command

import (
	"cmp"
	"errors"
	"os"
	"strings"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/executor"
)

// MissingFeatures implements executor.Lacking.
func (e *Executor) MissingFeatures() executor.Missing {
	missing := executor.Missing{}
	missing.Add(jobkind.Limits, e.limiter.whyUnavailable())
	missing.Add(jobkind.ConcurrencyKey, e.runner.Mode.CheckComplete())
	if e.area.Secrets == nil {
		missing.Add(jobkind.Secrets, cmp.Or(e.whyNoSecrets, errors.New("it has no place in memory for them")))
	}
	if e.canLinkForeignFiles {
		missing.Add(jobkind.Artifacts|jobkind.Caches, errors.New("jobs could read root's files through hard links: "+
			"set the sysctl fs.protected_hardlinks to 1"))
	}
	missing.Add(jobkind.PrivateNetwork|jobkind.Services, e.networks.Unavailable)
	missing.Add(jobkind.Terminal, e.whyNoTerminals)
	return missing
}

// Features implements executor.Partial.
func (e *Executor) Features() jobkind.Features {
	return jobkind.AllFeatures &^ e.MissingFeatures().Set()
}

// findLinkHazard reports whether a job could make a hard link to a file that only the worker may
// read, which the worker would then pack. That cannot happen in a mount namespace, where the job's
// directory is its own mount, since hard links cannot cross mounts.
func findLinkHazard(c Config, sysctl string) bool {
	protected, _ := os.ReadFile(sysctl) // if the sysctl cannot be read, assume that links are protected
	return c.JobUser != nil && !c.Runner.Mode.HasNamespaces() && strings.TrimSpace(string(protected)) == "0"
}
