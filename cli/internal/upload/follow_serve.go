package upload

import (
	"bufio"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// Serve reads the worker's messages until the stream ends. No delivery ends without it. It also delivers edits when
// the worker asks for them, as it does for the lines of a second terminal.
func (f *Follower) Serve(ctx context.Context) {
	var lastRequest atomic.Uint64
	requested := make(chan struct{}, 1)
	var answering sync.WaitGroup
	defer answering.Wait()
	defer close(requested)
	defer close(f.receipts)
	answering.Go(func() {
		for range requested {
			f.answerRequest(ctx, lastRequest.Load())
		}
	})
	for from := bufio.NewReader(f.stream); ; {
		receipt, err := layers.ReceiveReceipt(from)
		if err != nil {
			f.readError = err
			return
		}
		if receipt.Request != 0 {
			lastRequest.Store(max(lastRequest.Load(), receipt.Request))
			select {
			case requested <- struct{}{}:
			default:
			}
			continue
		}
		select {
		case f.receipts <- receipt:
		case <-ctx.Done():
			f.readError = ctx.Err()
			return
		}
	}
}

func (f *Follower) answerRequest(ctx context.Context, request uint64) {
	f.Deliver(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	if ctx.Err() == nil {
		answer := &pb.EditsDelivered{Request: request}
		for _, line := range f.options.Describe(f.failure, f.listRefused()) {
			answer.Warnings = append(answer.Warnings, strings.ToValidUTF8(line, "?"))
		}
		_ = layers.SendDelivered(f.stream, answer) // it fails only after the command
	}
}

// listRefused returns the files that the job still lacks, and the other names that were refused a moment ago.
func (f *Follower) listRefused() (refused []bundle.Skipped) {
	for _, name := range slices.Sorted(maps.Keys(f.refusals)) {
		r := f.refusals[name]
		if tree.Find(f.view.files, name) != nil || time.Since(r.toldAt) <= repeatRefusalDelay {
			refused = append(refused, bundle.Skipped{Name: name, Reason: r.reason})
		}
	}
	return refused
}
