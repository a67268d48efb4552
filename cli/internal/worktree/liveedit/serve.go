package liveedit

import (
	"bufio"
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// Serve reads the worker's messages until the stream ends. It must be running for any delivery to
// complete. It also delivers edits when the worker asks for them, as the worker does before each
// line from a second terminal, and it fetches a shell's changes.
func (f *Follower) Serve(ctx context.Context) {
	var lastRequest atomic.Uint64
	requested := make(chan struct{}, 1)
	announced := make(chan struct{}, 1)
	var answering sync.WaitGroup
	defer answering.Wait()
	defer close(requested)
	defer close(announced)
	defer close(f.receipts)
	answering.Go(func() {
		for range requested {
			f.answerRequest(ctx, lastRequest.Load())
		}
	})
	answering.Go(func() {
		for range announced {
			f.takeChanges(ctx)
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
			syncs.Wake(requested)
			continue
		}
		if prompt := receipt.Prompt; prompt != nil && f.options.WroteBack != nil {
			for _, note := range prompt.Notes {
				f.options.PromptNote(note)
			}
			if prompt.HasChanges {
				syncs.Wake(announced)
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
	defer f.beginTurn(ctx)()
	obstacle := f.deliverAndFindObstacle(ctx)
	if ctx.Err() != nil {
		return
	}
	refused := f.listRefused(func(r *refusal) bool { return r.kind == toldAtEachLine })
	answer := &pb.EditsDelivered{Request: request, Obstacle: strings.ToValidUTF8(obstacle, "?")}
	for _, line := range f.options.Describe(f.failure, refused) {
		answer.Warnings = append(answer.Warnings, strings.ToValidUTF8(line, "?"))
	}
	_ = layers.SendWithoutLayer(f.stream, &pb.TreeEdit{Delivered: answer}) // fails only after the command has ended
}
