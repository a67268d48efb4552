package caches

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

// checkLimits returns an error if a copy is over the pool's limits.
func (a *Attempt) checkLimits(o *openCache) error {
	// the extra file is the stateFile
	return a.transfers.ExplainLimit(a.grant.Limits().Check(o.copy.Contents.Files+1, o.copy.Contents.Bytes))
}

// isUnsaved reports whether a copy has changes that the cluster lacks.
func (o *openCache) isUnsaved() bool { return o.isChanged || o.copy.Changed > o.saved.GetLease() }

// hasRival reports whether another job has saved a version that the copy does not descend from.
func (o *openCache) hasRival() bool {
	return o.saved != nil && o.rankName(o.saved.CacheName) <= o.rankName(o.copy.Key.Name) && !slices.Contains(o.copy.Ancestors, o.saved.Lease)
}

// planSaving arranges for a set of caches to be saved if the attempt succeeds, or logs why they
// will not be. It runs before the job's result is reported, since only a running job may look
// caches up.
func (c *Caches) planSaving(set []*openCache, log io.Writer) {
	a := c.attempt
	lease := c.attempt.grant.Proof.GetLease()
	explain := func(o *openCache, format string, args ...any) {
		logline.Write(log, logtext.Cache+"%s: kept on this worker, but not saved for others: %s", o.text, fmt.Sprintf(format, args...))
	}
	if !a.sharesCaches() || !slices.ContainsFunc(set, (*openCache).isUnsaved) {
		return
	}
	set = slices.DeleteFunc(slices.Clone(set), func(o *openCache) bool {
		if o.copy.Key.Name == o.oldName {
			return true
		}
		over := a.checkLimits(o)
		if over != nil {
			explain(o, "its files %s", strings.TrimPrefix(over.Error(), "they "))
		}
		return over != nil
	})
	if o, why := c.chooseNames(set); o != nil {
		explain(o, "%s", why)
		return
	}
	c.adviseCacheKey(set, log)
	if !slices.ContainsFunc(set, (*openCache).hasRival) {
		// Save only the changed caches, unless there is a rival version: its other caches would not
		// match ours.
		set = slices.DeleteFunc(set, func(o *openCache) bool { return !o.isUnsaved() })
	}
	if len(set) == 0 {
		return
	}
	if !isWorthSaving(set) {
		if i := slices.IndexFunc(set, func(o *openCache) bool { return o.isChanged }); i >= 0 {
			explain(set[i], "above %v, that happens once an hour, or when the size has changed by a tenth", bytesize.Size(smallCacheBytes))
		}
		return
	}
	// Save the largest first, so that the cluster has an incomplete set for as short a time as
	// possible.
	slices.SortFunc(set, func(x, y *openCache) int { return cmp.Compare(y.copy.CountBytes(), x.copy.CountBytes()) })
	var parts []savePart
	for _, o := range set {
		own := o.copy
		state := o.copy.State
		sources := o.sources
		own.AddAncestor(lease)
		own.IsPartial = false
		parts = append(parts, savePart{key: own.Key, bytes: own.CountBytes(),
			addState: func(root *os.Root, all *bundle.Selection) error { return addStateFile(root, all, state, sources) },
			snapshot: func(ctx context.Context, read readFunc) error {
				return a.manager.store.ReadCopy(ctx, func(other *dirstore.Copy) bool { return other == own }, read)
			}})
	}
	a.planSave(parts...)
}

// chooseNames looks up the cluster's current versions, and chooses the names under which to save
// the set. If a job with another command has saved one of the caches meanwhile, the set gets more
// specific names, so that neither job loses its work. If the set must not be saved, chooseNames
// returns one of its caches and the reason.
func (c *Caches) chooseNames(set []*openCache) (*openCache, string) {
	a := c.attempt
	ctx := context.Background() // not the job's context, which ends at the job's time limit
	mustFork := false
	for _, o := range set {
		saved, err := a.findFirstSaved(ctx, a.grant.CacheScope, o.names, true)
		if err == nil {
			o.saved = saved
		}
		switch {
		case o.copy.IsPartial && err != nil && o.saved == nil:
			return o, "it started empty, and the cluster may have a better one"
		case !o.hasRival():
		case o.copy.IsPartial && isMuchSmaller(o.copy.CountBytes(), o.saved.GetManifest().GetBytes()):
			return o, fmt.Sprintf("it started empty, and job %d has saved a much larger one", o.saved.Job)
		case o.rankName(o.saved.CacheName) == 0 || a.findSavedCommand(ctx, o.saved) != a.hashCommand():
			mustFork = true
		}
	}
	for _, o := range set {
		name := o.copy.Key.Name
		if mustFork {
			name = o.names[0]
		} else if o.hasRival() {
			name = o.saved.CacheName
		}
		if name != o.copy.Key.Name {
			a.manager.store.ChangeKey(o.copy, a.ownKey(name))
		}
		if o.saved.GetCacheName() != name {
			// Save it under the new name, even if it was only read from another scope: a set is
			// saved whole.
			o.saved = nil
			o.isChanged = true
		}
	}
	for _, o := range set {
		if o.saved.GetLease() > a.grant.Proof.GetLease() {
			return o, fmt.Sprintf("job %d has saved a newer one", o.saved.Job)
		}
	}
	return nil, ""
}

// commitPattern matches what may be the full or abbreviated hash of a commit.
var commitPattern = lazyregexp.New(`\b[0-9a-f]{7,64}\b`)

// adviseCacheKey tells a job whose caches are kept for its exact command that the next commit will not find them.
func (c *Caches) adviseCacheKey(set []*openCache, log io.Writer) {
	spec := c.attempt.grant.Spec
	argv := cmp.Or(spec.GetCommand(), spec.GetSandbox().GetCommand()).GetArgv()
	i := slices.IndexFunc(set, func(o *openCache) bool { return o.copy.Key.Name == o.names[0] })
	if i >= 0 && slices.ContainsFunc(argv, commitPattern.MatchString) {
		logline.Write(log, logtext.Cache+"%s: kept only for this exact command, since another job writes it too. "+
			"The command seems to name a commit, so the next one starts cold: give this job its own --cache-key", set[i].text)
	}
}

// findSavedCommand returns the hashCommand of the job that has filled a saved cache. If that is not known,
// it counts as this job's own.
func (a *Attempt) findSavedCommand(ctx context.Context, saved *pb.Bundle) string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	command := a.hashCommand()
	_ = a.transfers.WithCluster(warmLookupTimeout, func(cluster transfer.Cluster) error {
		reader, _, err := a.findSaved(ctx, cluster, a.ownKey(saved.CacheName))
		if err != nil {
			return err
		}
		state, _, err := readSavedState(ctx, reader)
		if state != nil {
			command = cmp.Or(state.Command, command)
		}
		return err
	})
	return command
}

// isWorthSaving reports whether caches differ enough from their saved versions.
func isWorthSaving(set []*openCache) bool {
	old := savedVersion{at: time.Now()}
	now := savedVersion{fingerprint: "changed", at: time.Now()}
	for _, o := range set {
		if o.saved == nil {
			return true
		}
		if at := time.UnixMilli(o.saved.CreatedMs); at.Before(old.at) {
			old.at = at
		}
		old.bytes += o.saved.GetManifest().GetBytes()
		now.bytes += o.copy.CountBytes()
	}
	return old.differsEnough(now)
}
