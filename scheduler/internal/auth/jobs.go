package auth

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// This file decides who may see a job and who may act on it, for every call. The web pages use the
// same calls, with their visitor's capability.

const noAccess = pb.JobAccess_JOB_ACCESS_UNSPECIFIED

// CoversJob reports whether the capability gives access to a job by itself, without counting jobs
// that other clients share. Events and counts are limited to these jobs.
func (id Identity) CoversJob(job fsm.JobID, client, pool string) bool {
	if id.Kind == Submit {
		// Jobs before FirstJob belong to a removed client with the same name.
		isOwn := client == id.Client && job >= id.FirstJob
		return isOwn && id.InPool(pool)
	}
	return id.Kind&(readers|Node) != 0 && id.InPool(pool)
}

// SharedAccess returns how much of another client's job is shared with the caller.
func (id Identity) SharedAccess(st *fsm.State, job *fsm.Job) pb.JobAccess {
	if id.Kind != Submit || !id.InPool(job.Pool) {
		return noAccess
	}
	return st.SharedAccess(id.Client, job)
}

// SeesJob reports whether the caller may read a job, its logs and its artifacts.
func (id Identity) SeesJob(st *fsm.State, job *fsm.Job) bool {
	return id.CoversJob(job.ID, job.Client, job.Pool) || id.SharedAccess(st, job) != noAccess
}

// MaySee is like SeesJob, but returns a refusal that explains why not. Streams call AdmitReader
// instead.
func (id Identity) MaySee(st *fsm.State, job *fsm.Job) error {
	owner, hasOwner := st.Client(job.Client)
	isOthers := id.Kind == Submit && job.Client != id.Client
	switch {
	case id.SeesJob(st, job):
		return nil
	case !id.InPool(job.Pool) && isOthers:
		return newRefusal(reason.Denied,
			"job %v belongs to another client, and is not in pool %s, which the capability is for: "+
				"ask for a capability that includes its pool (weir cap create)", job.ID, strings.Join(id.Pools, ", "))
	case !id.InPool(job.Pool) || id.Kind != Submit:
		return newRefusal(reason.Denied,
			"job %v is in pool %s, but the capability is for %s: "+
				"ask for a capability that includes the pool (weir cap create)", job.ID, job.Pool, strings.Join(id.Pools, ", "))
	case !isOthers:
		return newRefusal(reason.Denied, "job %v belongs to a removed client that was also named %s: "+
			"use a read capability to see it", job.ID, id.Client)
	case !hasOwner || !owner.Owns(job):
		return newRefusal(reason.Denied, "job %v belongs to a removed client: use a read capability to see it (weir cap create)", job.ID)
	}
	return newRefusal(reason.Denied, "job %v belongs to another client, which does not share its jobs with %s: "+
		"ask an admin to run `%s`", job.ID, id.Client,
		fsm.ShareCommand(job.Client, id.Client, pb.JobAccess_JOB_ACCESS_JOBS))
}

// MayCancel refuses a job that the caller may not cancel.
func (id Identity) MayCancel(st *fsm.State, job *fsm.Job) error {
	return id.mayControl(st, job, fmt.Sprintf("ask an operator to run `weir job cancel %v`", job.ID))
}

// MayDeleteArtifacts refuses a job whose artifacts the caller may not delete.
func (id Identity) MayDeleteArtifacts(st *fsm.State, job *fsm.Job) error {
	return id.mayControl(st, job, fmt.Sprintf("ask an operator to run `weir job delete-artifacts %v`", job.ID))
}

// MayAttach refuses a job whose console the caller may not attach to.
func (id Identity) MayAttach(st *fsm.State, job *fsm.Job) error {
	return id.mayControl(st, job, "only its own client gets into it while it runs")
}

// mayControl refuses a job that the capability does not cover by itself. Sharing a job never gives
// control over it. advice is appended to the refusal.
func (id Identity) mayControl(st *fsm.State, job *fsm.Job, advice string) error {
	if id.SharedAccess(st, job) != noAccess {
		return newRefusal(reason.Denied, "job %v belongs to client %s, which shares it only for reading: %s", job.ID, job.Client, advice)
	}
	if err := id.MaySee(st, job); err == nil || id.Kind != Submit || job.Client == id.Client {
		return err
	}
	return newRefusal(reason.Denied, "job %v belongs to another client, not to %s: %s", job.ID, id.Client, advice)
}

// ListsJobsOf returns the client to whose jobs a listing is limited, or "" for all clients. A
// submit capability lists another client's shared jobs only if asked names that client.
func (id Identity) ListsJobsOf(st *fsm.State, asked string) (string, error) {
	switch viewer, ok := st.Client(id.Client); {
	case id.Kind != Submit:
		return asked, nil
	case asked == "" || asked == id.Client:
		return id.Client, nil
	case ok && viewer.AccessTo(asked) != noAccess:
		return asked, nil
	case fsm.ValidateName("client", asked) != nil:
		return "", newRefusal(reason.Denied, "there is no client %s that shares its jobs with %s", quoteTruncated(asked), id.Client)
	}
	return "", newRefusal(reason.Denied, "client %s does not share its jobs with %s: ask an admin to run `%s`", asked, id.Client,
		fsm.ShareCommand(asked, id.Client, pb.JobAccess_JOB_ACCESS_JOBS))
}

// SharedClients returns the clients that share their jobs with the caller.
func (id Identity) SharedClients(st *fsm.State) (names []string) {
	if viewer, ok := st.Client(id.Client); ok && id.Kind == Submit {
		for _, shared := range viewer.Sees {
			names = append(names, shared.Client)
		}
	}
	return names
}
