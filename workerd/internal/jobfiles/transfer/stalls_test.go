package transfer

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// span is a time in minutes since the start of a test.
type span struct{ from, to time.Duration }

func TestUploadsThatStoreNothingEnd(t *testing.T) {
	const never = 1000
	for name, c := range map[string]struct {
		uploads      []span // each is cancelled at its end
		noLeader     span
		storedAt     []time.Duration
		wantEnd      time.Duration // of the uploads that are not cancelled
		wantWarnings int
	}{
		"one":              {uploads: []span{{0, never}}, wantEnd: 30, wantWarnings: 1},
		"three":            {uploads: []span{{0, never}, {0, never}, {0, never}}, wantEnd: 90, wantWarnings: 1},
		"another joins":    {uploads: []span{{0, never}, {29, never}}, wantEnd: 60, wantWarnings: 1},
		"a late one stays": {uploads: []span{{0, never}, {29, 60}, {59, 62}}, wantEnd: 60, wantWarnings: 1},
		"another leaves":   {uploads: []span{{0, never}, {0, 50}}, wantEnd: 55, wantWarnings: 1},
		"after a pause":    {uploads: []span{{0, 29}, {100, never}}, wantEnd: 130, wantWarnings: 2},
		"without a leader": {uploads: []span{{0, never}}, noLeader: span{2, 302}, wantEnd: 330, wantWarnings: 1},
		"slow link":        {uploads: []span{{0, never}}, storedAt: []time.Duration{4, 33, 62}, wantEnd: 92, wantWarnings: 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			at := func(minute time.Duration) time.Time { return begun.Add(minute * time.Minute) }
			isConnected := func() bool { return time.Now().Before(at(c.noLeader.from)) || !time.Now().Before(at(c.noLeader.to)) }
			var log strings.Builder
			stalls := NewStallWatch(isConnected, hclog.New(&hclog.LoggerOptions{Output: &log}))
			// Buffers take ever more bytes, which never arrive.
			cluster := failingCluster{try: func() (string, int64) { return reason.UnknownOutcome, int64(time.Since(begun)) }}
			m := NewManager(func(time.Duration) (Cluster, error) { return cluster, nil }, nil, stalls, nil)
			var uploads sync.WaitGroup
			for _, upload := range c.uploads {
				uploads.Go(func() {
					ctx, cancel := context.WithDeadline(t.Context(), at(upload.to))
					defer cancel()
					_ = retry.Sleep(ctx, time.Until(at(upload.from)))
					_, err := m.Begin(Grant{}).UploadArtifacts(ctx, new(bundle.Packed), io.Discard)
					_, hasGivenUp := errors.AsType[*outage.Error](err)
					isInTime := time.Since(at(c.wantEnd)).Abs() <= 2*stallCheckInterval
					if hasGivenUp != (upload.to == never) || (hasGivenUp && !isInTime) {
						t.Errorf("%s: an upload ended after %v: %v", name, time.Since(begun), err)
					}
				})
			}
			for _, minute := range c.storedAt {
				_ = retry.Sleep(t.Context(), time.Until(at(minute)))
				stalls.NotePieceStored()
			}
			uploads.Wait()
			if warnings := strings.Count(log.String(), "storing nothing"); warnings != c.wantWarnings || !strings.Contains(log.String(), "for=5m0s") {
				t.Errorf("%s: the log is %q", name, log.String())
			}
		})
	}
}

// slowCluster is a fake cluster behind a link that carries one piece in pieceTime. A bundle has eight pieces.
type slowCluster struct {
	Cluster
	pieceTime time.Duration
	parallel  int
	stalls    *StallWatch
}

func (slowCluster) Close() error { return nil }

func (c slowCluster) UploadBundle(ctx context.Context, _ *pb.BeginUploadRequest, _ *bundle.Packed, _ func(sent, total int64)) (*pb.Bundle, error) {
	for range 8 / c.parallel {
		if err := retry.Sleep(ctx, time.Duration(c.parallel)*c.pieceTime); err != nil {
			return nil, err
		}
		c.stalls.NotePieceStored()
	}
	return &pb.Bundle{}, nil
}

func TestSlowLinkSendsOnePieceAtATime(t *testing.T) {
	for pieceTime, wantLost := range map[time.Duration]time.Duration{2 * time.Minute: 0, 19 * time.Minute: slowLinkDelay} {
		synctest.Test(t, func(t *testing.T) {
			stalls := NewStallWatch(func() bool { return true }, hclog.NewNullLogger())
			m := NewManager(func(time.Duration) (Cluster, error) {
				c := slowCluster{pieceTime: pieceTime, parallel: 4, stalls: stalls}
				if stalls.IsLinkSlow() {
					c.parallel = 1
				}
				return c, nil
			}, nil, stalls, nil)
			begun := time.Now()
			_, err := m.Begin(Grant{}).UploadArtifacts(t.Context(), new(bundle.Packed), io.Discard)
			if lost := time.Since(begun) - 8*pieceTime; err != nil || lost != wantLost || stalls.IsLinkSlow() {
				t.Errorf("with %v for a piece, %v were lost: %v; the next upload counts as slow: %t", pieceTime, lost, err, stalls.IsLinkSlow())
			}
		})
	}
}
