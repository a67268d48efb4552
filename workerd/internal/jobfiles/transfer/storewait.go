package transfer

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// brokenStoreTimeout is how long an upload may make no progress because of a broken store. It is
// chosen so that the attempt frees its slot within five minutes.
const brokenStoreTimeout = outage.DefaultLimit - 15*time.Second

const storeService = "the cluster's store for artifacts"

// storeWait ends an upload that waits too long for a broken bucket, or broken disks. Time in which the
// cluster itself is away does not count: the build is kept for as long as its lease.
type storeWait struct {
	giveUp context.CancelCauseFunc

	mu          sync.Mutex
	since       time.Time // time of the last progress, or of the last outage of the cluster
	highestSent int64     // the most bytes that any try has sent
	isSending   bool      // the cluster has accepted the current try
	wasAway     bool      // the cluster did not accept the previous try
	timer       *time.Timer
}

// noteProgress gets the bytes that the current try has sent.
func (w *storeWait) noteProgress(sent, _ int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isSending = true
	if sent > w.highestSent {
		w.highestSent = sent
		w.since = time.Now()
		w.stopLocked()
	}
}

// noteTry gets the result of each try.
func (w *storeWait) noteTry(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	isBroken := client.Reason(err) == reason.StoreBroken
	isAway := !isBroken && !w.isSending
	switch {
	case isBroken:
		w.stopLocked()
		cause := &outage.Error{Service: storeService, Err: errors.New(client.Message(err)), After: brokenStoreTimeout}
		w.timer = time.AfterFunc(brokenStoreTimeout-time.Since(w.since), func() { w.giveUp(cause) })
	case isAway && w.wasAway:
		// Require two failed tries: a try reports only its last error, which a brief election may
		// have caused.
		w.since = time.Now()
		w.stopLocked()
	}
	w.isSending = false
	w.wasAway = isAway
}

func (w *storeWait) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopLocked()
}

func (w *storeWait) stopLocked() {
	if w.timer != nil {
		w.timer.Stop()
	}
}
