package api

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// specGit is the number of JobSpec's field git.
const specGit = protowire.Number(10)

// extraFilterOf returns the filters of a listing that the state does not apply itself, or nil.
func extraFilterOf(req *pb.ListJobsRequest) func(*fsm.Job) bool {
	if len(req.Outcomes) == 0 && cmp.Or(req.Repository, req.Commit, req.Search, req.Name, req.Ref, req.Worker, req.RequestKeyPrefix) == "" {
		return nil
	}
	search := newJobSearch(req.Search)
	commit := []byte(req.Commit)
	isRepository := func(url []byte) bool { return string(url) == req.Repository }
	isCheckoutOfRepository := matchCheckouts(req.Repository)
	isOnWorker := func(a fsm.Attempt) bool { return a.Worker == req.Worker }
	hasWantedOutcome := func(j *fsm.Job) bool { return j.Outcome != nil && slices.Contains(req.Outcomes, j.Outcome.Kind) }
	isOfRepository := func(j *fsm.Job) bool {
		return repositoryPath.hasValue(j.Spec, isRepository) || isCheckoutOfRepository(j.About.GetCheckout())
	}
	isOfCommit := func(j *fsm.Job) bool { return hasCommit(j, commit) && !j.About.GetCheckout().GetModified() }
	return func(j *fsm.Job) bool {
		return (len(req.Outcomes) == 0 || hasWantedOutcome(j)) &&
			strings.HasPrefix(j.RequestKey, req.RequestKeyPrefix) &&
			(req.Name == "" || req.Name == j.About.GetName()) &&
			(req.Ref == "" || req.Ref == j.About.GetRef()) &&
			(req.Worker == "" || slices.ContainsFunc(j.Attempts, isOnWorker)) &&
			(req.Repository == "" || isOfRepository(j)) &&
			(req.Commit == "" || isOfCommit(j)) &&
			search.matches(j)
	}
}

// matchCheckouts returns a function that reports whether a checkout is of a repository. People and CI
// systems clone the same repository through ssh and https, with and without ".git".
func matchCheckouts(repository string) func(*pb.Checkout) bool {
	wanted := jobkind.ProjectHint(repository, repository)
	projects := map[string]string{}
	return func(c *pb.Checkout) bool {
		address := c.GetRepository()
		if _, ok := projects[address]; !ok {
			projects[address] = jobkind.ProjectHint(address, address)
		}
		return address != "" && projects[address] == wanted
	}
}

const (
	defaultPage = 50
	scanBatch   = 2000                   // jobs that are taken from the state at a time
	scanTimeout = 500 * time.Millisecond // after this time, a listing returns what it has found so far
)

// scanJobs returns a page of the jobs that match f and isWanted, and where the next page begins. A
// view of the state blocks commands, so scanJobs copies the jobs in batches and filters them
// outside the view.
func scanJobs(view func(func(*fsm.State)), f fsm.Filter, isWanted func(*fsm.Job) bool) (page []*fsm.Job, next fsm.JobID) {
	limit := cmp.Or(f.Limit, defaultPage)
	deadline := time.Now().Add(scanTimeout)
	for f.Limit = limit + 1; ; f.Limit = scanBatch {
		// the first batch is small, since most listings accept all of its jobs
		var batch []*fsm.Job
		view(func(st *fsm.State) { batch, f.Before = st.Jobs(f) })
		for _, j := range batch {
			if len(page) == limit {
				return page, page[limit-1].ID
			}
			if isWanted(j) {
				page = append(page, j)
			}
		}
		if f.Before == 0 || len(page) == limit || time.Now().After(deadline) {
			return page, f.Before
		}
	}
}

// scanLastFinished returns the jobs that match f and isWanted and have finished last, the latest first.
// It examines one batch of each pool, and there is no next page.
func scanLastFinished(view func(func(*fsm.State)), f fsm.Filter, isWanted func(*fsm.Job) bool) (page []*fsm.Job, next fsm.JobID) {
	pools := []string{f.Pool}
	if f.Pool == "" {
		view(func(st *fsm.State) { pools = slices.Collect(st.RetentionPools()) })
	}
	limit := cmp.Or(f.Limit, defaultPage)
	f.Limit = scanBatch
	for _, pool := range pools {
		f.Pool = pool
		var batch []*fsm.Job
		view(func(st *fsm.State) { batch = st.LastFinished(f) })
		batch = slices.DeleteFunc(batch, func(j *fsm.Job) bool { return !isWanted(j) })
		page = append(page, batch[:min(len(batch), limit)]...)
	}
	slices.SortFunc(page, func(a, b *fsm.Job) int {
		return cmp.Or(cmp.Compare(b.Settled, a.Settled), cmp.Compare(b.ID, a.ID))
	})
	return page[:min(len(page), limit)], 0
}
