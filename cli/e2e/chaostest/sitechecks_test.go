//go:build linux

package chaostest

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	// voteMoveTimeout is how long one zone may hold half of the votes. That can happen briefly,
	// because votes move one at a time.
	voteMoveTimeout = 30 * time.Second
	// recentJobs is how many of the newest jobs are compared while a site is gone.
	recentJobs = 8
)

// checkVotes checks that no zone keeps half of the votes.
func (s injection) checkVotes() {
	var unsafeSince time.Time
	s.waitFor(func() error {
		status, err := s.AdminClient.Members().GetAutopilot(s.t.Context(), &pb.GetAutopilotRequest{})
		if err != nil {
			return err
		}
		votes, total := countVotes(status.Members)
		switch {
		case !slices.ContainsFunc(sites, func(site string) bool { return 2*votes[site] >= total }):
			return nil
		case unsafeSince.IsZero():
			unsafeSince = time.Now()
		case time.Since(unsafeSince) > voteMoveTimeout:
			s.verdict.recordViolation(zoneOutvotes, "%v: %v", votes, status.Members)
			return nil
		}
		return fmt.Errorf("the votes are %v", votes)
	})
}

// checkVotesAtRest returns an error until each site has one voter again. Until then autopilot has
// votes to move, and the loss of a site between two of its steps may stop the cluster: see
// "The unsafe moments" in docs/design/autopilot.md.
func (w *world) checkVotesAtRest() error {
	status, err := w.AdminClient.Members().GetAutopilot(w.t.Context(), &pb.GetAutopilotRequest{})
	if err != nil {
		return err
	}
	votes, _ := countVotes(status.Members)
	if slices.ContainsFunc(sites, func(site string) bool { return votes[site] != 1 }) {
		return fmt.Errorf("not every site has one voter: the votes are %v", votes)
	}
	return nil
}

func countVotes(members []*pb.MemberHealth) (bySite map[string]int, total int) {
	bySite = map[string]int{}
	for _, m := range members {
		if m.Voter {
			bySite[siteOf[m.Name]]++
			total++
		}
	}
	return bySite, total
}

// checkRecentJobs checks that the newest jobs are intact while a site is down. After the site has
// returned, its copies would hide a loss.
func (s injection) checkRecentJobs() {
	s.load.mu.Lock()
	ids := s.load.jobs[max(0, len(s.load.jobs)-recentJobs):]
	s.load.mu.Unlock()
	for _, id := range ids {
		j, err := s.AdminClient.Jobs().GetJob(s.t.Context(), &pb.GetJobRequest{Id: id})
		if isUnknownJob(err) {
			s.verdict.recordViolation(lost, "without site %s, the cluster does not know job %d", s.site, id)
			continue
		}
		s.Must(err)
		if j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			continue
		}
		s.verdict.checkArtifacts(j)
		if a := lastAttempt(j); a.Log != nil {
			if log, err := s.readLog(j); err != nil || !isExpectedLog(log, id, a.Worker) {
				s.verdict.recordViolation(logIncomplete, "without site %s, job %d has %d bytes, %v: %v", s.site, id, len(log), err, a)
			}
		}
	}
}

// readLog returns the log of a job's last attempt.
func (w *world) readLog(j *pb.Job) (string, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), testTimeout)
	defer cancel()
	logs, attempt := follower{}, lastAttempt(j).GetNumber()
	err := w.AdminClient.Tail(ctx, &pb.ReadLogRequest{Job: j.Id, Attempt: attempt, Follow: true}, logs.Log)
	return logs[attempt], err
}

// runInSite runs a script on a site's worker, and returns the finished job.
func (s injection) runInSite(site, script string, spec *pb.JobSpec) *pb.Job {
	spec.Kind = &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"sh", "-ec", script}}}
	spec.Labels = []*pb.Label{{Name: "host", Value: workerIn(site)}}
	spec.Urgent = true
	reply, err := s.AdminClient.Submit(s.t.Context(), &pb.SubmitRequest{Pool: "p", Client: "ci", Spec: spec})
	s.Must(err)
	j := s.waitForJob(reply.Job)
	if j == nil {
		s.t.Fatalf("%s: the cluster does not know job %d", lost, reply.Job)
	}
	return j
}

// mustRunInSite is runInSite for a job that must succeed.
func (s injection) mustRunInSite(site, script string, spec *pb.JobSpec) *pb.Job {
	j := s.runInSite(site, script, spec)
	if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		s.t.Fatalf("job %d has not succeeded in site %s: %v", j.Id, site, j.Attempts)
	}
	return j
}

// storeArtifacts runs a job with artifacts in a site, to check that the site can still run builds
// and store their files.
func (s injection) storeArtifacts(site string) {
	s.mustRunInSite(site, "head -c 200000 /dev/urandom >out", &pb.JobSpec{Artifacts: []string{"out"}, RequireArtifacts: true})
}

// fillCacheScript writes the same incompressible bytes to a cache and to an artifact.
// checkCacheScript gets that artifact as its input and compares the two, so it fails if either is
// lost.
const (
	fillCacheScript  = `mkdir -p ~/kept; head -c 500000 /dev/urandom | tee out >~/kept/data; echo "filled by $WEIR_JOB_ID"`
	checkCacheScript = `cmp out ~/kept/data`
)

// savedCache is a cache that only one job has filled.
type savedCache struct {
	key string
	job *pb.Job
}

// saveCache runs a job that fills a new cache on a site's worker, and returns as soon as the
// cluster lists that cache.
func (s injection) saveCache(site string) savedCache {
	c := savedCache{key: rand.Text()}
	c.job = s.mustRunInSite(site, fillCacheScript, &pb.JobSpec{Caches: []string{"~/kept"}, CacheKey: c.key, Artifacts: []string{"out"}})
	s.waitFor(func() error {
		for request := (&pb.ListCachesRequest{Pool: "p"}); ; {
			page, err := s.AdminClient.Files().ListCaches(s.t.Context(), request)
			if slices.ContainsFunc(page.GetCaches(), func(saved *pb.SavedCache) bool { return saved.Job == c.job.Id }) {
				return nil
			}
			if page.GetNextAfter() == "" {
				return fmt.Errorf("the cache of job %d is not saved: %v", c.job.Id, err)
			}
			request.After = page.NextAfter
		}
	})
	c.job = s.waitForJob(c.job.Id) // fetch the job again, because its log may be complete by now
	return c
}

// checkCacheRestores checks that another site gets the cache, the artifacts and the log of the job that saved it.
func (s injection) checkCacheRestores(c savedCache, site string) {
	s.verdict.cachesCompared++
	j := s.runInSite(site, checkCacheScript, &pb.JobSpec{Caches: []string{"~/kept"}, CacheKey: c.key, Inputs: []uint64{c.job.Id}})
	if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		log, err := s.readLog(j)
		s.verdict.recordViolation(cacheLost, "job %d in site %s, after job %d: %v, %v\n%s", j.Id, site, c.job.Id, j.Attempts, err, log)
	}
	if lastAttempt(c.job).Log == nil {
		return
	}
	if log, err := s.readLog(c.job); err != nil || !strings.Contains(log, fmt.Sprintln("filled by", c.job.Id)) || !strings.HasSuffix(log, "Job succeeded\n") {
		s.verdict.recordViolation(logIncomplete, "job %d: %v\n%s", c.job.Id, err, log)
	}
}
