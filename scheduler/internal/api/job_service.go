package api

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// filterLevel is for scripts that read it in the JSON output.
const filterLevel = 12

// jobService is the service for clients: it submits, shows, watches and cancels jobs.
type jobService struct {
	pb.UnimplementedJobServiceServer
	*common

	watches   *watches
	absences  *absences
	claims    *jobClaimTable
	reporting chan struct{} // semaphore: one report at a time, so that reports use at most one CPU
}

func newJobService(c *common) *jobService {
	watches := newWatches()
	return &jobService{
		common:    c,
		watches:   watches,
		absences:  newAbsences(c.Now),
		claims:    newJobClaimTable(watches.isKeptAlive),
		reporting: make(chan struct{}, 1),
	}
}

// Limits on one answer of ListJobs. The limit in bytes leaves room for one more job
// below the largest message that a client accepts.
const (
	maxPage      = 1000
	maxPageBytes = MaxMessage / 2
)

// GetJob returns one job.
func (s *jobService) GetJob(ctx context.Context, req *pb.GetJobRequest) (*pb.Job, error) {
	if err := s.readState(ctx, req.Stale, func(*fsm.State) {}); err != nil {
		return nil, err
	}
	job, err := s.findJobFor(req.Id, auth.From(ctx).MaySee)
	if err != nil {
		return nil, err
	}
	return s.showJob(auth.From(ctx), job, true), nil
}

// ListJobs returns a page of jobs, newest first. A page may be short or empty although more
// follow.
func (s *jobService) ListJobs(ctx context.Context, req *pb.ListJobsRequest) (*pb.ListJobsReply, error) {
	id := auth.From(ctx)
	if len(req.Claims) > 0 { // a gateway for OCluster uses this call to say which jobs it still wants
		return s.renewClaims(id, req.Claims)
	}
	filter, err := listFilter(id, req)
	if err != nil {
		return nil, err
	}
	if req.MaxAgeMs > 0 {
		filter.Since = max(s.Store.Now()-req.MaxAgeMs, 0)
	}
	reply := &pb.ListJobsReply{FilterLevel: filterLevel}
	known := true
	var refused error
	err = s.readState(ctx, req.Stale, func(st *fsm.State) {
		// Check the pool only for the first page. A deleted pool may lose its last jobs between two
		// pages, which just ends the list.
		known = req.Pool == "" || req.Before > 0 || hasPool(st, req.Pool)
		filter.Client, refused = id.ListsJobsOf(st, req.Client)
		reply.SharedClients = id.SharedClients(st)
	})
	switch {
	case err != nil || refused != nil:
		return nil, cmp.Or(err, refused)
	case !known:
		return nil, noPool(req.Pool)
	case req.WithShared && req.Client == "" && len(reply.SharedClients) > 0:
		// jobSelector drops the jobs of clients that do not share with the caller
		filter.Client = ""
		reply.WithShared = true
	}
	isWanted, err := s.jobSelector(ctx, req)
	if err != nil {
		return nil, err
	}
	scan := scanJobs
	if req.LastFinished {
		scan = scanLastFinished
	}
	page, next := scan(s.Store.View, filter, isWanted)
	reply.NextBefore = uint64(next)
	size := 0
	for _, job := range page {
		shown := s.showJob(id, job, false)
		if req.RequestKeyPrefix != "" {
			shown.RequestKey = job.RequestKey
		}
		reply.Jobs = append(reply.Jobs, shown)
		size += proto.Size(shown)
		if size > maxPageBytes {
			reply.NextBefore = shown.Id
			break
		}
	}
	if req.LastFinished {
		reply.NextBefore = 0 // no paging, since this list is not ordered by id
	}
	return reply, nil
}

// jobSelector returns a predicate for the jobs that match req's extra filters and that the caller
// may see.
func (s *jobService) jobSelector(ctx context.Context, req *pb.ListJobsRequest) (_ func(*fsm.Job) bool, err error) {
	var unrunnable map[fsm.JobID]string
	if req.Unrunnable {
		if unrunnable, err = s.findUnrunnable(ctx, req.Pool); err != nil {
			return nil, err
		}
	}
	id := auth.From(ctx)
	extra := extraFilterOf(req)
	return func(j *fsm.Job) bool {
		if req.Unrunnable && unrunnable[j.ID] == "" {
			return false
		}
		return (extra == nil || extra(j)) && s.isVisible(id, j)
	}, nil
}

// isVisible reports whether the caller may see a job. It reads the state only for the jobs of others.
func (s *jobService) isVisible(id auth.Identity, j *fsm.Job) bool {
	return id.CoversJob(j.ID, j.Client, j.Pool) || s.sharedAccess(id, j) != pb.JobAccess_JOB_ACCESS_UNSPECIFIED
}

func (s *jobService) sharedAccess(id auth.Identity, j *fsm.Job) (access pb.JobAccess) {
	if id.Kind == auth.Submit && id.Client != j.Client {
		s.Store.View(func(st *fsm.State) { access = id.SharedAccess(st, j) })
	}
	return access
}

// showJob returns a job as the caller sees it, with the summary of its spec.
func (s *jobService) showJob(id auth.Identity, j *fsm.Job, withSpec bool) *pb.Job {
	shown := fsm.JobPB(j, true)
	shown.Shared = s.sharedAccess(id, j)
	if shown.Spec != nil {
		shown.Summary = kinds.Summarize(shown.Spec)
	}
	if !withSpec {
		shown.Spec = nil
	}
	return shown
}

// hasPool reports whether there is a pool to list jobs of. A deleted pool that still has some
// counts.
func hasPool(st *fsm.State, name string) bool {
	_, ok := st.Pool(name)
	return ok || slices.Contains(slices.Collect(st.RetentionPools()), name)
}

func listFilter(id auth.Identity, req *pb.ListJobsRequest) (fsm.Filter, error) {
	f := fsm.Filter{
		Pool: req.Pool, States: req.States,
		Before: fsm.JobID(req.Before), Limit: int(min(req.Limit, maxPage)), Hint: req.CacheHint,
	}
	if err := checkSearch(req.Search); err != nil {
		return f, err
	}
	if f.Pool != "" {
		return f, id.MayUsePool(f.Pool)
	}
	if len(id.Pools) == 1 {
		f.Pool = id.Pools[0]
	}
	return f, nil
}

// Explain says why a job waits, or where it runs.
func (s *jobService) Explain(ctx context.Context, req *pb.ExplainRequest) (*pb.ExplainReply, error) {
	job, err := s.GetJob(ctx, &pb.GetJobRequest{Id: req.Id})
	if err != nil {
		return nil, err
	}
	if err := s.Leader.AwaitPlanner(ctx); err != nil {
		return nil, err
	}
	reply, err := s.Leader.Explain(fsm.JobID(req.Id))
	if err != nil {
		return nil, err
	}
	reply.Job = job
	reply.Details = append(reply.Details, s.Files.ExplainJob(ctx, job)...)
	return reply, nil
}

// Cancel ends a waiting job, and asks the worker to stop a running one.
func (s *jobService) Cancel(ctx context.Context, req *pb.CancelRequest) (*pb.Job, error) {
	id := auth.From(ctx)
	job, err := s.findJobFor(req.Id, id.MayCancel)
	if err != nil {
		return nil, err
	}
	if err := s.checkHolder(job, req.Holder); err != nil {
		return nil, err
	}
	_, err = s.Store.Propose(ctx, &pb.Command{
		Actor: id.Actor(),
		Op:    &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: req.Id, Reason: req.Reason}},
	})
	if err != nil {
		return nil, err
	}
	job, refusal := s.localJob(req.Id)
	if refusal != nil {
		return nil, refusal
	}
	return s.showJob(id, job, true), nil
}

// localJob finds a job in this node's own state.
func (s *jobService) localJob(id uint64) (job *fsm.Job, refusal *fsm.Refusal) {
	var err error
	s.Store.View(func(st *fsm.State) { job, err = st.Job(fsm.JobID(id)) })
	if err != nil {
		refusal, _ = errors.AsType[*fsm.Refusal](err)
	}
	return job, refusal
}
