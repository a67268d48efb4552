package workerd

import (
	"context"
	"errors"
	"sync"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/offers"
)

// An attempt's packed artifacts stay on disk for as long as the journal has its result, and the report offers
// them. If the cluster answers that the job waits for them, the worker stores them, outside any slot, and reports
// again. That second report is not journaled: after a restart the worker just makes its offer once more.

// offerTable holds the artifacts of the results in the journal.
type offerTable struct {
	wake chan struct{} // buffer 1; gets a value when runOffers has work

	mu      sync.Mutex
	byLease map[uint64]*heldOffer
	awaited []*heldOffer // that runOffers has yet to store
	settled []uint64     // leases whose files runOffers has yet to remove
}

// heldOffer is an offer with the state of its delivery. offerTable.mu guards the fields that change.
type heldOffer struct {
	*offers.Offer
	isOffered   bool               // false: the attempt was killed, and only the next start offers the artifacts
	isAwaited   bool               // the cluster has asked for the artifacts
	stopStoring context.CancelFunc // nil: the delivery has not begun
	result      *pb.Outcome        // set when the delivery has ended in any way
}

func newOfferTable() *offerTable {
	return &offerTable{wake: make(chan struct{}, 1), byLease: map[uint64]*heldOffer{}}
}

func (t *offerTable) addOffer(o *offers.Offer, isOffered bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byLease[o.Lease] = &heldOffer{Offer: o, isOffered: isOffered}
}

// findOffer returns nil if the lease has no offer.
func (t *offerTable) findOffer(lease uint64) *offers.Offer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h, ok := t.byLease[lease]; ok {
		return h.Offer
	}
	return nil
}

// buildReport returns the report on a lease whose result in the journal is outcome.
func (t *offerTable) buildReport(lease uint64, outcome *pb.Outcome) *pb.FinishedAttempt {
	t.mu.Lock()
	defer t.mu.Unlock()
	h, ok := t.byLease[lease]
	if ok && h.result != nil {
		return &pb.FinishedAttempt{Lease: lease, Outcome: h.result}
	}
	return &pb.FinishedAttempt{Lease: lease, Outcome: outcome, OffersArtifacts: ok && h.isOffered}
}

// markAwaited begins the delivery of a lease's artifacts. A repeat changes nothing.
func (t *offerTable) markAwaited(lease uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h, ok := t.byLease[lease]; ok && !h.isAwaited {
		h.isAwaited = true
		t.awaited = append(t.awaited, h)
		syncs.Wake(t.wake)
	}
}

// dropOffer ends any delivery of a lease's artifacts, and has their file removed.
func (t *offerTable) dropOffer(lease uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h, ok := t.byLease[lease]
	if !ok {
		return
	}
	if h.stopStoring != nil {
		h.stopStoring()
	}
	delete(t.byLease, lease)
	t.settled = append(t.settled, lease)
	syncs.Wake(t.wake)
}

// listDeliveries returns the leases whose delivery is under way. Their jobs keep waiting until the
// delivery succeeds or gives up.
func (t *offerTable) listDeliveries() (leases []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for lease, h := range t.byLease {
		if h.isAwaited && h.result == nil {
			leases = append(leases, lease)
		}
	}
	return leases
}

// holdOffer takes over the artifacts that an attempt has kept. outcome is what the journal is about to get.
// The report offers them if the lease ended before they were stored, or if the outcome names a bundle.
func (w *Worker) holdOffer(files *jobfiles.Attempt, outcome *pb.Outcome) {
	if o, isLate := files.Offer(); o != nil {
		w.offers.addOffer(o, isLate || outcome.ArtifactsBundle != nil)
	}
}

// settleLease forgets a lease's result, and with it the artifacts.
func (w *Worker) settleLease(lease uint64) {
	w.journal.Settle(lease)
	w.offers.dropOffer(lease)
}

// loadOffers takes over the artifacts that an earlier process has kept, and removes those that cannot count.
func (w *Worker) loadOffers() {
	dir := w.files.Offers()
	leases, err := dir.ListLeases()
	if err != nil {
		w.log.Warn("could not list the artifacts that were packed before the restart", "error", err)
	}
	for _, lease := range leases {
		if w.journal.Result(lease) == nil {
			w.removeOfferFiles(lease)
		} else if o, err := dir.ReadOffer(lease); err != nil || o.Cluster != w.state.Cluster.ID {
			w.log.Warn("the artifacts of an attempt did not survive the restart", "lease", lease, "error", err)
			w.removeOfferFiles(lease)
		} else {
			w.offers.addOffer(o, true)
		}
	}
}

func (w *Worker) removeOfferFiles(leases ...uint64) {
	for _, lease := range leases {
		if err := w.files.Offers().RemoveFile(lease); err != nil {
			w.log.Warn("could not remove packed artifacts; the next start tries again", "lease", lease, "error", err)
		}
	}
}

// runOffers stores the artifacts that the cluster awaits, and removes the files of settled leases, until ctx ends.
func (w *Worker) runOffers(ctx context.Context) {
	var deliveries sync.WaitGroup
	defer deliveries.Wait()
	t := w.offers
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-t.wake:
		}
		t.mu.Lock()
		for _, h := range t.awaited {
			if t.byLease[h.Lease] == h {
				storing, stop := context.WithCancel(ctx)
				h.stopStoring = stop
				deliveries.Go(func() { defer stop(); w.deliverOffer(storing, h) })
			}
		}
		settled := t.settled
		t.awaited = nil
		t.settled = nil
		t.mu.Unlock()
		w.removeOfferFiles(settled...)
	}
}

// deliverOffer stores awaited artifacts, and reports the attempt's result.
func (w *Worker) deliverOffer(ctx context.Context, h *heldOffer) {
	w.log.Info("storing the artifacts of an ended attempt, since its job waits for them", "lease", h.Lease, "job", h.Job)
	id, err := w.storeOffer(ctx, h)
	announced := w.journal.Result(h.Lease)
	if ctx.Err() != nil || announced == nil {
		return
	}
	if err != nil {
		w.log.Warn("could not store the artifacts of an ended attempt", "lease", h.Lease, "job", h.Job, "error", err)
	}
	result := judgeDelivery(h.Offer, announced, id, err)
	w.offers.mu.Lock()
	h.result = result
	w.offers.mu.Unlock()
	w.session.Finished(&pb.FinishedAttempt{Lease: h.Lease, Outcome: result})
}

// storeOffer uploads awaited artifacts. It resumes on new connections after each election: a transfer to a dead
// leader could take longer to fail than the job waits.
func (w *Worker) storeOffer(ctx context.Context, h *heldOffer) (id string, err error) {
	ctx, end := w.files.Stalls().WatchUpload(ctx)
	defer end()
	for {
		try, endTry := context.WithCancel(ctx)
		var watching sync.WaitGroup
		watching.Go(func() { defer endTry(); w.session.AwaitNewLeader(try) })
		id, err = w.files.StoreOffer(try, h.Offer, w.proveLease(h.Job, h.Lease))
		isOvertaken := err != nil && try.Err() != nil
		endTry()
		watching.Wait()
		if err != nil && ctx.Err() != nil {
			return "", context.Cause(ctx)
		}
		if !isOvertaken {
			return id, err
		}
	}
}

// judgeDelivery returns the result of an attempt whose offered artifacts were stored as the bundle id, or not
// stored because of err. announced is the outcome that has come with the offer.
func judgeDelivery(o *offers.Offer, announced *pb.Outcome, id string, err error) *pb.Outcome {
	f := verdict.Facts{
		Job:      verdict.Job{StoresFiles: true, IsDeployment: o.IsDeployment},
		Progress: verdict.ReadCommandState(announced),
	}
	_, isRefused := errors.AsType[*jobfault.Failure](err)
	_, isOutage := errors.AsType[*outage.Error](err)
	switch {
	case err == nil:
		f.Build.Outcome = o.Result // It has the notes, and any failure for a missing artifact.
		f.Files = verdict.Files{IsPacked: true, IsStored: true, Bundle: &id}
	case isRefused:
		f.Build.Outcome = o.Exit
		f.Files = verdict.Files{IsPacked: true, Err: err}
	case isOutage:
		return verdict.ExplainUndelivered(announced, err)
	default:
		return announced
	}
	result := decideReport(f)
	result.Phases = announced.Phases
	result.Usage = announced.Usage
	return result
}
