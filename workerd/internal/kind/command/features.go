package command

import (
	"cmp"
	"errors"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/executor"
)

// MissingFeatures implements executor.Lacking.
func (e *Executor) MissingFeatures() executor.Missing {
	missing := executor.Missing{}
	missing.Add(jobkind.Limits, e.limiter.whyUnavailable())
	missing.Add(jobkind.ConcurrencyKey, e.runner.Mode.CheckComplete())
	if e.secrets == nil {
		missing.Add(jobkind.Secrets, cmp.Or(e.whyNoSecrets, errors.New("it has no place in memory for them")))
	}
	if e.canLinkForeignFiles {
		missing.Add(jobkind.Artifacts|jobkind.Caches, errors.New("jobs could read root's files through hard links: set the sysctl fs.protected_hardlinks to 1"))
	}
	missing.Add(jobkind.PrivateNetwork|jobkind.Services, e.networks.Unavailable)
	return missing
}

// Features implements executor.Partial.
func (e *Executor) Features() jobkind.Features {
	return jobkind.AllFeatures &^ e.MissingFeatures().Set()
}
