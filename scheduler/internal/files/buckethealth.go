package files

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	// The leader probes the bucket four times for each sweep of the disk, so it sees a failure within 25 s.
	probesPerSweep   = 4
	probeTimeout     = 10 * time.Second
	minProbeInterval = 100 * time.Millisecond
	// failureTimeout is how long a failed transfer is reported. A successful probe does not clear
	// it, because the small probe may still fit into a full bucket.
	failureTimeout = 30 * time.Second
	// explainTimeout limits the wait for other nodes in the explanation of a job.
	explainTimeout = time.Second
)

// bucketHealth is what a node knows about its bucket. Its maps and slices are replaced, never changed.
type bucketHealth struct {
	transferErr error
	transferAt  time.Time
	accessErr   error  // of the last check by watchBucketAccess
	id          string // from the same check; empty: unknown

	// The remaining fields are set only on the leader.
	probeErr, sweepErr error
	lost               map[string]bool // ids of the bundles that have lost pieces
	adoption           adoption
}

// forgetLoss removes a bundle from the lost ones, after it has been uploaded again.
func (h *bucketHealth) forgetLoss(id string) {
	if h.lost[id] {
		h.lost = maps.Clone(h.lost)
		delete(h.lost, id)
	}
}

// adoption is the progress of copying a restored state's pieces from the prefixes of former clusters.
type adoption struct {
	isKnown    bool
	prefixes   []string // the former clusters' prefixes that still exist
	leftPieces int
	leftBytes  int64
	hasCopied  bool // this leader has had pieces to copy in this term
}

func (h *health) currentBucket() bucketHealth {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.bucket
}

func (h *health) changeBucket(change func(*bucketHealth)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change(&h.bucket)
}

// BucketError says why this node cannot use the bucket now, or returns "".
func (s *Service) BucketError() string {
	h := s.health.currentBucket()
	if time.Since(h.transferAt) > failureTimeout {
		h.transferErr = nil
	}
	if err := cmp.Or(h.probeErr, h.transferErr, h.sweepErr, h.accessErr); err != nil {
		return err.Error()
	}
	return ""
}

// reportBucketError records a failure of the bucket, and explains it to a caller. It returns nil for nil.
func (s *Service) reportBucketError(ctx context.Context, err error) error {
	_, isRefusal := errors.AsType[*fsm.Refusal](err)
	switch {
	case err == nil || isRefusal:
		return err
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, errDiskHangs):
		return s.diskRefusal(err)
	}
	s.metrics.bucketFailures.Inc()
	s.health.changeBucket(func(h *bucketHealth) {
		h.transferErr = err
		h.transferAt = time.Now()
	})
	return s.bucketRefusal(err)
}

func (s *Service) bucketRefusal(err error) error {
	return refusal(reason.StoreBroken, "node %s cannot use the bucket for files (%v): ask an operator to repair it", s.Name, err)
}

// probeBucket writes to the bucket again and again, until ctx ends.
func (s *Service) probeBucket(ctx context.Context) {
	for failed := false; ; {
		err := s.bucket.writeProbe(ctx, false)
		if ctx.Err() != nil {
			return
		}
		s.health.changeBucket(func(h *bucketHealth) { h.probeErr = err })
		interval := s.SweepInterval / probesPerSweep
		if err != nil {
			s.metrics.bucketFailures.Inc()
			interval /= 5 // probe more often, since uploads are refused until a probe succeeds
		}
		if err != nil && !failed {
			s.Logger.Warn("the bucket for files does not work", "error", err)
		} else if err == nil && failed {
			s.Logger.Info("the bucket for files works again")
		}
		failed = err != nil
		if retry.Sleep(ctx, max(interval, minProbeInterval)) != nil {
			return
		}
	}
}

// watchBucketAccess checks this node's credentials and bucket again and again, until ctx ends. Only the leader keeps writing
// probes, so wrong settings on another node would otherwise show only when that node is needed.
func (s *Service) watchBucketAccess(ctx context.Context) error {
	if s.bucket == nil {
		return nil
	}
	for hasWorked := false; ; {
		accessErr := s.checkBucketKeys(ctx, !hasWorked)
		hasWorked = accessErr == nil
		id := ""
		if accessErr == nil {
			id, accessErr = s.bucket.readID(ctx)
		}
		if accessErr == nil {
			accessErr = s.compareBuckets(ctx)
		}
		s.health.changeBucket(func(h *bucketHealth) {
			h.accessErr = accessErr
			h.id = id
		})
		interval := s.SweepInterval
		if accessErr != nil || id == "" {
			interval /= 5 * probesPerSweep // as often as a failing probe
		}
		if err := retry.Sleep(ctx, max(interval, minProbeInterval)); err != nil {
			return err
		}
	}
}

// checkBucketKeys lists an empty part of the bucket. With testsWriting, it also stores an object.
func (s *Service) checkBucketKeys(ctx context.Context, testsWriting bool) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, err := s.bucket.listObjects(ctx, ".access"); err != nil || !testsWriting {
		return err
	}
	return s.bucket.putProbe(ctx, false)
}

// compareBuckets returns an error if another node finds the newest bundle in its bucket, and this node does not.
func (s *Service) compareBuckets(ctx context.Context) error {
	var newest *fsm.Bundle
	for b := range s.Store.Copy(nil).Bundles("") {
		isNewest := newest == nil || b.CreatedMs > newest.CreatedMs
		if b.InBucket && b.Committed && isNewest {
			newest = b
		}
	}
	if newest == nil {
		return nil
	}
	name, err := s.findNodeWithOtherBucket(ctx, newest)
	if name != "" {
		return fmt.Errorf("it is another bucket than node %s uses, and lacks the newest files", name)
	}
	return err
}

func (s *Service) bucketWarnings() (all []string) {
	if s.bucket == nil {
		return nil
	}
	if text := s.BucketError(); text != "" {
		all = append(all,
			fmt.Sprintf("the bucket for files does not work (%s): "+
				"check that its server runs and has room, --files-bucket, and the node's keys", text))
	}
	if text := s.describeAdoption(); text != "" {
		all = append(all, text)
	}
	return all
}

// describeAdoption returns a notice that says whether a former cluster's prefix in the bucket is
// still needed after a restore, or "" if there is nothing to say.
func (s *Service) describeAdoption() string {
	var hasFormer, isRecent bool
	s.Store.View(func(st *fsm.State) {
		hasFormer = st.HasFormerCluster()
		isRecent = st.KeepsDisplacedLogs()
	})
	a := s.health.currentBucket().adoption
	switch prefixes := strings.Join(a.prefixes, " and "); {
	case !hasFormer || s.node.Status().State != statename.NodeLeader:
	case !a.isKnown:
		return "finding out which stored files are left to copy from the old cluster's prefix in the bucket: do not delete that prefix yet"
	case a.leftPieces > 0:
		return fmt.Sprintf("copying stored files from the old cluster's prefix %s (%s left, pieces: %d): "+
			"do not delete that prefix yet", prefixes, bytesize.Rounded(a.leftBytes), a.leftPieces)
	case prefixes != "" && (isRecent || a.hasCopied):
		return fmt.Sprintf("nothing is left to copy from the old cluster's prefix %s: "+
			"you may delete it now, unless that cluster still runs", prefixes)
	}
	return ""
}

// ExplainJob reports that a finished job's artifacts are lost, or that an unfinished job needs the
// bucket while the bucket does not work.
func (s *Service) ExplainJob(ctx context.Context, job *pb.Job) []string {
	spec := job.GetSpec()
	if s.IsLost(job.GetArtifacts().GetBundle()) {
		return []string{"its artifacts are lost: " + lostArtifactsAdvice}
	}
	usesFiles := len(spec.GetArtifacts())+len(spec.GetInputs()) > 0 || spec.GetUpload() != ""
	if s.bucket == nil || job.State == pb.JobState_JOB_STATE_SETTLED || !usesFiles {
		return nil
	}
	text := s.BucketError()
	if text == "" {
		text = s.askForBucketError(ctx)
	}
	if text == "" {
		return nil
	}
	return []string{fmt.Sprintf("it needs the bucket for files, which does not work (%s)", text)}
}

// askForBucketError returns why another node cannot use the bucket, or "". The leader may not see
// the failure itself, since followers relay most pieces.
func (s *Service) askForBucketError(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	members := s.otherMembers()
	texts := make([]string, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() {
			if conn, err := s.Peers.Conn(string(m.ID)); err == nil {
				// ignore a node that does not answer
				status, _ := pb.NewMembershipClient(conn).Status(ctx, &pb.StatusRequest{})
				texts[i] = status.GetBucketError()
			}
		})
	}
	asking.Wait()
	return slices.Max(append(texts, ""))
}
