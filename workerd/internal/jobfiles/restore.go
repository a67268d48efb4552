package jobfiles

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/internal/container/tree"
	"github.com/weirbuild/weir/workerd/internal/phase"
)

const (
	// lookupTimeout is how long a job waits to learn whether a cache was saved.
	lookupTimeout = 10 * time.Second
	// warmLookupTimeout is the same for a job that has a copy already.
	warmLookupTimeout = 2 * time.Second
	// restoreStallTimeout is how long a job waits for the next bytes of a saved cache.
	restoreStallTimeout = 30 * time.Second
)

var (
	errNotSaved    = errors.New("no cache was saved")
	errUnreachable = errors.New("the cluster does not answer")
	errEmpty       = errors.New("the cache is empty")
)

// readFunc reads a cache's directory, and changes nothing in it.
type readFunc = func(ctx context.Context, dir string) error

// Snapshot calls read with a directory in which a cache does not change.
type Snapshot = func(ctx context.Context, read func(ctx context.Context, dir string) error) error

func (a *Attempt) ownKey(name string) cacheKey {
	g := a.grant
	return cacheKey{Cluster: g.Cluster, Pool: g.Proof.GetPool(), Scope: g.CacheScope, Name: name, Cleared: g.Files.GetClearedAtLease()}
}

// readKey returns the key of the cache that the attempt may start from, but not write.
func (a *Attempt) readKey(name string) cacheKey {
	key := a.ownKey(name)
	key.Scope, key.Cleared = a.grant.Files.GetReadScope(), a.grant.Files.GetReadClearedAtLease()
	return key
}

func (a *Attempt) sharesCaches() bool {
	return a.grant.Files != nil && a.grant.Files.ShareCaches != pb.CacheSharing_CACHE_SHARING_OFF
}

// cacheFill is a cache of which this worker has no copy for the attempt.
type cacheFill struct {
	name     string
	dir      string // empty and private
	owner    *bundle.Owner
	isShared bool     // the cluster may have a saved one
	readable Snapshot // this worker's copy in the read scope
	filled   *uint64  // gets the lease that saved what was restored; may be nil
}

// fillCache fills a cache from the first source that works, and says which. Without one, the directory is
// empty. An error means that it could not be emptied again.
func (a *Attempt) fillCache(ctx context.Context, f cacheFill) (origin string, err error) {
	own, other := a.ownKey(f.name), a.readKey(f.name)
	origin, label := "starts empty", fromNowhere
	defer func() { a.manager.metrics.cacheStarts.WithLabelValues(label).Inc() }()
	for _, source := range []struct {
		isPossible bool
		label      string
		fill       func() (string, error)
	}{
		{f.isShared, fromCluster, func() (string, error) { return a.restoreSaved(ctx, own, f) }},
		{other.Scope != "", fromReadScope, func() (string, error) { return "copied on this worker", copyReadable(ctx, f) }},
		{other.Scope != "" && f.isShared, fromReadScope, func() (string, error) { return a.restoreSaved(ctx, other, f) }},
	} {
		if !source.isPossible {
			continue
		}
		how, err := source.fill()
		if err == nil {
			a.manager.saver.recordRestored(own, f.dir)
			if label = source.label; label == fromReadScope {
				how += ", from the client whose caches this job may read"
			}
			return how, nil
		}
		if !errors.Is(err, errNotSaved) && !errors.Is(err, errTaken) && !errors.Is(err, errEmpty) {
			origin = "starts empty, since it could not be restored: " + client.Message(err)
		}
		if err := removeEntries(f.dir); err != nil {
			return "", err
		}
	}
	return origin, nil
}

// lookUpBriefly returns the record of the newest saved version of a cache that this worker has too, or nil.
func (a *Attempt) lookUpBriefly(ctx context.Context, key cacheKey) (record *pb.Bundle) {
	a.mu.Lock()
	isHopeless := a.isUnreachable || a.isSlow
	a.mu.Unlock()
	if isHopeless {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, warmLookupTimeout, errUnreachable)
	defer cancel()
	err := a.manager.withCluster(warmLookupTimeout, func(cluster Cluster) (err error) {
		_, record, err = a.findSaved(ctx, cluster, key)
		return err
	})
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isSlow = isOutage(err) || errors.Is(err, errUnreachable)
	return record
}

// refreshCopy returns the copy that a job has taken or, in its place, a newer one from the cluster. A large
// one is not worth the download while the copy is recent.
func (a *Attempt) refreshCopy(ctx context.Context, old *cacheCopy, owner *bundle.Owner) (c *cacheCopy, origin string) {
	m, origin := a.manager, "kept on this worker"
	var saved *pb.Bundle
	if a.sharesCaches() {
		saved = a.lookUpBriefly(ctx, old.Key)
	}
	if saved.GetLease() > old.Filled {
		if saved.GetManifest().GetBytes() <= smallCacheBytes || time.Since(old.Used) > resaveInterval {
			if c, how, err := a.restoreInPlaceOf(ctx, old, owner); err == nil {
				m.metrics.cacheStarts.WithLabelValues(fromCluster).Inc()
				return c, how + ", which is newer than this worker's"
			}
		}
		m.saver.recordRestored(old.Key, old.treeDir()) // so it replaces the newer one only if the job changes it
		origin += fmt.Sprintf(", although job %d has saved a newer one", saved.GetJob())
	}
	m.metrics.cacheStarts.WithLabelValues(fromWorker).Inc()
	return old, origin
}

// restoreInPlaceOf returns a copy of the saved cache. Unless it fails, it discards the old one.
func (a *Attempt) restoreInPlaceOf(ctx context.Context, old *cacheCopy, owner *bundle.Owner) (c *cacheCopy, how string, err error) {
	store := a.manager.store
	if c, err = store.newCopy(old.Key, old.UID); err != nil {
		return nil, "", err
	}
	if err = makeDir(c.treeDir(), owner); err == nil {
		how, err = a.restoreSaved(ctx, old.Key, cacheFill{name: old.Key.Name, dir: c.treeDir(), owner: owner, filled: &c.Filled})
	}
	if err != nil {
		store.discardCopies(c)
		return nil, "", err
	}
	store.discardCopies(old)
	a.manager.saver.recordRestored(c.Key, c.treeDir())
	return c, how, nil
}

func removeEntries(dir string) error {
	if err := allowChanges(dir); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, owndir.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

func isEmptyDir(dir string) bool {
	f, err := os.Open(dir)
	if err != nil {
		return false
	}
	defer f.Close()
	names, _ := f.Readdirnames(1)
	return len(names) == 0
}

func copyReadable(ctx context.Context, f cacheFill) error {
	return f.readable(ctx, func(ctx context.Context, dir string) error {
		if isEmptyDir(dir) {
			return errEmpty
		}
		return tree.Copy(dir, f.dir, func(string, string) error { return context.Cause(ctx) })
	})
}

// restoreSaved unpacks the newest saved version of a cache.
func (a *Attempt) restoreSaved(ctx context.Context, key cacheKey, f cacheFill) (how string, err error) {
	defer phase.Begin(ctx, phase.Downloading)()
	a.mu.Lock()
	isUnreachable := a.isUnreachable
	a.mu.Unlock()
	if isUnreachable {
		return "", errUnreachable
	}
	err = a.manager.withCluster(client.DefaultRetryFor, func(cluster Cluster) error {
		reader, record, err := a.findSaved(ctx, cluster, key)
		if err != nil {
			return err
		}
		if err := unpackUnlessStalled(ctx, reader, f); err != nil {
			return err
		}
		countBytes(a.manager.metrics.downloaded, record)
		if f.filled != nil && key == a.ownKey(f.name) {
			*f.filled = record.GetLease()
		}
		how = fmt.Sprintf("restored as job %d saved it (%s)", record.GetJob(), bytesize.Rounded(record.GetManifest().GetBytes()))
		return nil
	})
	if isOutage(err) || errors.Is(err, errUnreachable) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.isUnreachable = true
		return "", errUnreachable
	}
	return how, err
}

// findSaved looks a cache up, which also puts off its expiry.
func (a *Attempt) findSaved(ctx context.Context, cluster Cluster, key cacheKey) (*bundle.Reader, *pb.Bundle, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, lookupTimeout, errUnreachable)
	defer cancel()
	reader, record, err := cluster.OpenBundle(ctx, &pb.FindBundleRequest{
		By: &pb.FindBundleRequest_CacheName{CacheName: key.Name}, CacheScope: key.Scope, Proof: a.grant.Proof,
	})
	switch why := client.Reason(err); {
	case why == reason.NotFound || why == reason.Expired:
		err = errNotSaved
		a.manager.saver.forgetVersion(key)
	case err != nil && ctx.Err() != nil:
		err = context.Cause(ctx)
	}
	return reader, record, err
}

func unpackUnlessStalled(ctx context.Context, reader *bundle.Reader, f cacheFill) error {
	root, err := os.OpenRoot(f.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	stall := time.AfterFunc(restoreStallTimeout, func() { stop(errUnreachable) })
	defer stall.Stop()
	_, err = reader.Unpack(ctx, root, bundle.UnpackOptions{
		KeepOutsideLinks: true, Owner: f.owner, Progress: func(int64, int64) { stall.Reset(restoreStallTimeout) },
	})
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
