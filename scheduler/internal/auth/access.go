package auth

import (
	"strings"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/reason"
)

// These methods decide what a capability may do within a method that its kind may
// call. Their errors are refusals for the caller.

// SeesJob reports whether the job of a client in a pool may be shown.
func (id Identity) SeesJob(job fsm.JobID, client, pool string) bool {
	if id.Kind == Submit {
		return id.ownsJob(job, client) && id.InPool(pool)
	}
	return id.Kind&(readers|Node) != 0 && id.InPool(pool)
}

// ownsJob reports whether a job belongs to the client, and not to an earlier one with the same
// name.
func (id Identity) ownsJob(job fsm.JobID, client string) bool {
	return client == id.Client && job >= id.FirstJob
}

// MaySee refuses a job of another client, or in another pool.
func (id Identity) MaySee(job *fsm.Job) error {
	if id.SeesJob(job.ID, job.Client, job.Pool) {
		return nil
	}
	if id.Kind == Submit && job.Client == id.Client && !id.ownsJob(job.ID, job.Client) {
		return newRefusal(reason.Denied, "job %v belongs to a removed client that was also named %s: use a read capability to see it", job.ID, id.Client)
	}
	if id.Kind == Submit && job.Client != id.Client {
		return newRefusal(reason.Denied, "job %v belongs to another client, not to %s: use that client's capability, or a read capability to see it", job.ID, id.Client)
	}
	return newRefusal(reason.Denied, "job %v is in pool %s, but the capability is for %s: ask for a capability that includes the pool (weir cap create)", job.ID, job.Pool, strings.Join(id.Pools, ", "))
}

// SeesChange reports whether the caller may see the audit's entries on a pool or, with an empty
// name, on the whole cluster.
func (id Identity) SeesChange(pool string) bool {
	return pool == "" && len(id.Pools) == 0 || pool != "" && id.InPool(pool)
}

// MayUsePool refuses a pool that the capability is not for.
func (id Identity) MayUsePool(pool string) error {
	if id.InPool(pool) {
		return nil
	}
	return newRefusal(reason.Denied, "the capability is for pool %s, not for %s: ask for a capability that includes the pool (weir cap create)", strings.Join(id.Pools, ", "), pool)
}

// MayRunCluster refuses a capability that is limited to some pools, for calls that concern all
// of them: members and clients.
func (id Identity) MayRunCluster() error {
	if len(id.Pools) == 0 {
		return nil
	}
	return newRefusal(reason.Denied, "this concerns the whole cluster, but the capability is only for pool %s: ask for a capability without a pool (weir cap create)", strings.Join(id.Pools, ", "))
}

// SubmitsFor returns the client that a submit counts for: the capability's own or, for an admin
// or operator, the one that the request names.
func (id Identity) SubmitsFor(asked string) (string, error) {
	switch {
	case id.Kind == Submit && (asked == "" || asked == id.Client):
		return id.Client, nil
	case id.Kind == Submit:
		return "", newRefusal(reason.Denied, "the capability submits for client %s, not for %s", id.Client, quoteTruncated(asked))
	case asked == "":
		return "", newRefusal(reason.Invalid, "%s capability belongs to no client: name one with --client", id.Kind)
	default:
		return asked, nil
	}
}

// MayMakeCapabilities refuses everyone but an admin, for requests that also make a capability.
func (id Identity) MayMakeCapabilities() error {
	if id.Kind == Admin {
		return nil
	}
	return newRefusal(reason.Denied, "only an admin capability can make capabilities: use one, or make none with --no-cap")
}
