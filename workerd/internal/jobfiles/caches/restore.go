package caches

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

const (
	// lookupTimeout is how long a job waits to learn whether a cache was saved.
	lookupTimeout = 10 * time.Second
	// warmLookupTimeout replaces lookupTimeout for a job that already has a copy of the cache.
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

func (a *Attempt) sharesCaches() bool {
	return a.grant.Files != nil && a.grant.Files.ShareCaches != pb.CacheSharing_CACHE_SHARING_OFF
}

// cacheFill says where to restore a cache.
type cacheFill struct {
	dir         string // empty and private
	owner       *bundle.Owner
	keepsOwners bool // files get the owners that they had, if those were saved
}

// findFirstSaved tries names in order, and returns the newest saved version of the first that has
// one, or nil. If isWarm is set, the job already has a copy, and waits only briefly for the answer.
func (a *Attempt) findFirstSaved(ctx context.Context, scope string, names []string, isWarm bool) (record *pb.Bundle, err error) {
	if scope == "" || !a.sharesCaches() {
		return nil, nil
	}
	a.mu.Lock()
	isHopeless := a.isUnreachable || (isWarm && a.isSlow)
	a.mu.Unlock()
	if isHopeless {
		return nil, errUnreachable
	}
	timeout := lookupTimeout
	if isWarm {
		timeout = warmLookupTimeout
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errUnreachable)
	defer cancel()
	err = a.transfers.WithCluster(timeout, func(cluster transfer.Cluster) (err error) {
		for _, name := range names {
			_, record, err = a.findSaved(ctx, cluster, keyIn(a.grant, scope, name))
			if !errors.Is(err, errNotSaved) {
				return err
			}
		}
		return nil
	})
	if !transfer.IsOutage(err) && !errors.Is(err, errUnreachable) {
		return record, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isSlow = true
	a.isUnreachable = !isWarm
	return nil, errUnreachable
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

// restoreSaved unpacks the newest saved version of a cache. Its state may be nil: see readSavedState.
func (a *Attempt) restoreSaved(ctx context.Context, key dirstore.Key, f cacheFill) (how string, state *savedState, err error) {
	defer phase.Begin(ctx, phase.Downloading)()
	a.mu.Lock()
	isUnreachable := a.isUnreachable
	a.mu.Unlock()
	if isUnreachable {
		return "", nil, errUnreachable
	}
	err = a.transfers.WithCluster(client.DefaultRetryFor, func(cluster transfer.Cluster) error {
		reader, record, err := a.findSaved(ctx, cluster, key)
		if err != nil {
			return err
		}
		if state, err = unpackUnlessStalled(ctx, reader, f); err != nil {
			return err
		}
		a.transfers.CountDownload(record)
		how = fmt.Sprintf("restored as job %d saved it (%s)", record.GetJob(), bytesize.Rounded(record.GetManifest().GetBytes()))
		return nil
	})
	if transfer.IsOutage(err) || errors.Is(err, errUnreachable) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.isUnreachable = true
		return "", nil, errUnreachable
	}
	return how, state, err
}

// findSaved looks up a saved cache in the cluster. The lookup also postpones the cache's expiry.
func (a *Attempt) findSaved(ctx context.Context, cluster transfer.Cluster, key dirstore.Key) (*bundle.Reader, *pb.Bundle, error) {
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

func unpackUnlessStalled(ctx context.Context, reader *bundle.Reader, f cacheFill) (*savedState, error) {
	root, err := os.OpenRoot(f.dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	stall := time.AfterFunc(restoreStallTimeout, func() { stop(errUnreachable) })
	defer stall.Stop()
	state, entries, err := readSavedState(ctx, reader)
	if err == nil {
		options := bundle.UnpackOptions{KeepOutsideLinks: true, Owner: f.owner, Progress: func(int64, int64) { stall.Reset(restoreStallTimeout) }}
		if state != nil && f.keepsOwners {
			options.Owner = nil
		}
		_, err = reader.Unpack(ctx, root, options)
	}
	if err == nil {
		err = root.RemoveAll(stateFile)
	}
	if err == nil && state != nil {
		err = state.restoreAttributes(root, entries, f.keepsOwners)
	}
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return state, err
}
