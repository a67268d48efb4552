//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// This file has BuildKit's side of a context that several jobs share. Those jobs are a batch: see batch.go.

// sharedContextPrefix begins the name of a shared context. The rest is from rand.Text, so no other build can guess it.
const sharedContextPrefix = "weir-"

// sharedTransferPolicy is transferPolicy for a shared context. The second rule gives the context the batch's name, and
// takes away the id of the build's own session. The builds of a batch then have the same source step, which BuildKit
// runs once. buildkitd has no earlier copy with that name, so the modes of directories need no rule.
const sharedTransferPolicy = `{"rules": [
	{"action": "CONVERT", "selector": {"identifier": "local://*"},
		"updates": {"identifier": "local://${1}", "attrs": {"local.differ": "none"}}},
	{"action": "CONVERT", "selector": {"identifier": "local://context", "constraints": [{"key": "local.sharedkeyhint", "value": "context"}]},
		"updates": {"identifier": "local://%s", "attrs": {"local.session": ""}}}]}`

// errSharedTransfer means that a build has failed before it had a shared context. Another job's end may be the cause.
var errSharedTransfer = errors.New("the transfer of the shared build context has not been completed")

// hasMissedSharedContext reports whether a build has ended with err because it may have lacked its shared context.
func (op *outputParser) hasMissedSharedContext(err error) bool {
	failure, isFailure := errors.AsType[*jobfault.Failure](err)
	if op.request.SharedContext == "" || (isFailure && failure.ExitCode != 0) {
		return false
	}
	for _, s := range op.steps {
		if s.name == contextStep && (!s.completed || s.errorText != "") {
			return true
		}
	}
	return false
}

// SharesContexts implements Engine.
func (b *BuildKit) SharesContexts() bool { return true }

// SharesContexts implements Engine. docker cannot give a context another name.
func (p *Program) SharesContexts() bool { return false }

// sharedContextFilter selects buildkitd's copies of shared contexts, and no other records. It names no type, since
// a copy has the type source.local only while it is not in use, and until a step mounts it for writing.
const sharedContextFilter = `description~="^local source for ` + sharedContextPrefix + `[A-Z2-7]+$"`

// PruneSharedContexts implements Engine. It prunes by id, since BuildKit 0.13 matches descriptions only in a listing.
func (b *BuildKit) PruneSharedContexts(ctx context.Context) (hasFound bool, err error) {
	listed, err := b.runBuildctlWithin(ctx, cacheTimeout, "du", "--filter", sharedContextFilter, "--format", "{{range .}} id=={{.ID}} {{end}}")
	if err != nil {
		return false, fmt.Errorf("list BuildKit's copies of shared contexts: %w", err)
	}
	var filters []string
	for word := range strings.FieldsSeq(listed) {
		if strings.HasPrefix(word, "id==") {
			filters = append(filters, "--filter", word)
		}
	}
	if len(filters) == 0 { // buildctl would prune everything
		return false, nil
	}
	if _, err := b.runBuildctlWithin(ctx, cacheTimeout, append([]string{"prune"}, filters...)...); err != nil {
		return true, fmt.Errorf("prune BuildKit's copies of shared contexts: %w", err)
	}
	return true, nil
}

// PruneSharedContexts implements Engine.
func (p *Program) PruneSharedContexts(context.Context) (hasFound bool, err error) { return false, nil }

// RemoveSharedContexts removes the copies that batches have left in the engine, until ctx ends. It begins with those
// of an earlier process. The engine keeps a copy in use for a while after its builds, so it looks again until it finds none.
func (e *Executor) RemoveSharedContexts(ctx context.Context) {
	backoff := retry.Backoff{Min: time.Second, Max: 5 * time.Minute}
	for {
		hasFound, err := e.cfg.Engine.PruneSharedContexts(ctx)
		if err != nil && ctx.Err() == nil {
			e.area.Log.Warn("could not remove shared build contexts from the engine; trying again later", "error", err)
		}
		var again <-chan time.Time
		if hasFound || err != nil {
			again = time.After(backoff.Next())
		}
		select {
		case <-e.batches.ended:
			backoff.Reset()
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}
