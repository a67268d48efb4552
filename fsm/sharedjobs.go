package fsm

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// An admin can share the jobs of one client, the owner, with another, the viewer. The viewer's record lists
// these rights in Client.Sees, sorted by owner. There are two levels of access, and the second includes the
// first:
//
//   - jobsAccess lets the viewer see the jobs, and use their sources and artifacts in jobs of its own;
//   - keptAccess also lets it copy their kept directories, which failed jobs leave on workers.
//
// A job records in SharedUse what it takes from other clients. It is cancelled if its client loses that
// right.

const (
	noAccess   = pb.JobAccess_JOB_ACCESS_UNSPECIFIED
	jobsAccess = pb.JobAccess_JOB_ACCESS_JOBS
	keptAccess = pb.JobAccess_JOB_ACCESS_KEPT_DIRECTORIES
)

// MaxSharedClients is how many clients may share their jobs with one client.
const MaxSharedClients = 100

// SharedJobs is the access that a client has to the jobs of another client.
type SharedJobs struct {
	Client string // the client that owns the jobs
	Access pb.JobAccess
}

func (c *Client) searchShared(owner string) (position int, found bool) {
	return slices.BinarySearchFunc(c.Sees, owner, func(s SharedJobs, name string) int { return strings.Compare(s.Client, name) })
}

// AccessTo returns the access that c has to the jobs of the client owner.
func (c *Client) AccessTo(owner string) pb.JobAccess {
	if i, ok := c.searchShared(owner); ok {
		return c.Sees[i].Access
	}
	return noAccess
}

// SharedAccess returns the access that the client viewer has to another client's job. Sharing does
// not cover the jobs of a removed client that had the same name as the owner.
func (s *State) SharedAccess(viewer string, j *Job) pb.JobAccess {
	c, hasViewer := s.Client(viewer)
	owner, hasOwner := s.Client(j.Client)
	if !hasViewer || !hasOwner || !owner.Owns(j) {
		return noAccess
	}
	return c.AccessTo(owner.Name)
}

// ShareCommand returns the command line with which an admin gives viewer access to the jobs of
// owner. Refusals quote it.
func ShareCommand(owner, viewer string, access pb.JobAccess) string {
	command := fmt.Sprintf("weir client share %s --with %s", owner, viewer)
	if access == keptAccess {
		command += " --kept-directories"
	}
	return command
}

// shareJobs sets how much of a client's jobs other clients may see.
func (s *State) shareJobs(c *pb.ShareJobs) Result {
	owner := c.GetClient()
	access := c.GetAccess()
	if _, ok := s.Client(owner); !ok {
		return Result{Refusal: noClient(owner)}
	}
	if access < noAccess || access > keptAccess || len(c.GetViewers()) == 0 {
		return refuse(Invalid, "share the jobs of client %s: name other clients, and an access that this version knows", owner)
	}
	var changed []*Client
	for _, name := range sortedUnique(c.GetViewers()) {
		switch viewer, ok := s.Client(name); {
		case !ok:
			return Result{Refusal: noClient(name)}
		case name == owner:
			return refuse(Invalid, "client %s sees its own jobs anyway; name another client", name)
		case viewer.AccessTo(owner) == access: // nothing to change
		case viewer.AccessTo(owner) == noAccess && len(viewer.Sees) >= MaxSharedClients:
			return refuse(Full,
				"client %s has reached the limit of %d clients whose jobs it sees; "+
					"give it a read capability instead (weir cap create)", name, MaxSharedClients)
		default:
			changed = append(changed, viewer)
		}
	}
	for _, viewer := range changed {
		s.setAccess(viewer, owner, access)
	}
	return Result{Repeat: len(changed) == 0}
}

// setAccess changes viewer's access to the jobs of owner, and cancels viewer's jobs that need more
// access than is left.
func (s *State) setAccess(viewer *Client, owner string, access pb.JobAccess) {
	next := *viewer
	next.Sees = slices.DeleteFunc(slices.Clone(viewer.Sees), func(s SharedJobs) bool { return s.Client == owner })
	if access != noAccess {
		position, _ := next.searchShared(owner)
		next.Sees = slices.Insert(next.Sees, position, SharedJobs{owner, access})
	}
	s.setClient(&next)
	if access < viewer.AccessTo(owner) {
		s.cancelJobsWithoutAccess(&next)
	}
}

// dropSharing ends a removed client's access to other clients' jobs, and their access to its jobs.
func (s *State) dropSharing(removed *Client) {
	if len(removed.Sees) > 0 {
		s.cancelJobsWithoutAccess(&Client{Name: removed.Name}) // a record without any rights
	}
	for _, viewer := range slices.Collect(s.clients.values()) {
		if viewer.AccessTo(removed.Name) != noAccess {
			s.setAccess(viewer, removed.Name, noAccess)
		}
	}
}

func (s *State) cancelJobsWithoutAccess(c *Client) {
	for _, id := range slices.Collect(s.jobsOf(c.Name, math.MaxUint64)) {
		j, _ := s.jobs.get(id)
		if lacking, ok := c.findLackingRight(j.SharedUse); ok && j.State != pb.JobState_JOB_STATE_SETTLED {
			what := "jobs"
			if c.AccessTo(lacking.Client) != noAccess {
				what = "kept directories"
			}
			s.cancelJob(&pb.CancelJob{
				Job:    uint64(id),
				Reason: fmt.Sprintf("client %s no longer shares its %s with %s", lacking.Client, what, c.Name),
			})
		}
	}
}

// findLackingRight returns a right that a job needs and the client does not have. use may be nil.
func (c *Client) findLackingRight(use *pb.SharedUse) (SharedJobs, bool) {
	source := SharedJobs{use.GetSourceOf(), jobsAccess}
	if use.GetCopiesKept() {
		source.Access = keptAccess
	}
	if source.Client != "" && c.AccessTo(source.Client) < source.Access {
		return source, true
	}
	for _, owner := range use.GetInputsOf() {
		if c.AccessTo(owner) == noAccess {
			return SharedJobs{owner, jobsAccess}, true
		}
	}
	return SharedJobs{}, false
}

// checkSharedUse refuses a job whose client has lost a right since the leader checked it.
func (c *Client) checkSharedUse(j *Job) *Refusal {
	if lacking, ok := c.findLackingRight(j.SharedUse); ok {
		return refusal(Refused, "client %s has stopped sharing what the job needs: an admin can share it again (%s)",
			lacking.Client, ShareCommand(lacking.Client, c.Name, lacking.Access))
	}
	return nil
}

// keptOwner describes the client whose kept directory (workspace) the job gets a copy of. It
// returns nil if the job gets no copy.
func (s *State) keptOwner(j *Job) *pb.KeptOwner {
	if !j.SharedUse.GetCopiesKept() {
		return nil
	}
	owner, ok := s.Client(j.SharedUse.SourceOf)
	if !ok || j.Cancel != nil { // a job is cancelled when its client loses the access
		return nil
	}
	scope := owner.CacheScope()
	return &pb.KeptOwner{
		Client:         owner.Name,
		CacheScope:     scope,
		ClearedAtLease: uint64(s.bundles.clearedAt(j.Pool, scope)),
		Cleared:        clearedPB(s.bundles.clearedByName(j.Pool, scope)),
	}
}

// checkSees verifies a restored client's access to other clients' jobs.
func (s *State) checkSees(c *Client) error {
	for i, shared := range c.Sees {
		_, exists := s.Client(shared.Client)
		isKnownAccess := shared.Access >= jobsAccess && shared.Access <= keptAccess
		if !exists || shared.Client == c.Name || !isKnownAccess {
			return fmt.Errorf("client %s has an impossible right to the jobs of %s", c.Name, quote(shared.Client))
		}
		if i > 0 && c.Sees[i-1].Client >= shared.Client {
			return misplacedError(fmt.Sprintf("the right of client %s to the jobs of %s", c.Name, shared.Client))
		}
	}
	return nil
}

// accessText returns the name of an access level in the audit log.
func accessText(access pb.JobAccess) string {
	switch access {
	case jobsAccess:
		return "jobs"
	case keptAccess:
		return "kept-directories"
	}
	return "none"
}

func sharedJobsPB(list []SharedJobs) (out []*pb.SharedJobs) {
	for _, s := range list {
		out = append(out, &pb.SharedJobs{Client: s.Client, Access: s.Access})
	}
	return out
}

func sharedJobsOf(list []*pb.SharedJobs) (out []SharedJobs) {
	for _, m := range list {
		out = append(out, SharedJobs{m.GetClient(), m.GetAccess()})
	}
	return out
}
