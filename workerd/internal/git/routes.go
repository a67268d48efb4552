package git

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// route is one job's tries to get its commits into one clone.
type route struct {
	*clone
	request Request
	rebuild bool

	isDown bool   // the server was unavailable at the last fetch
	err    error  // of the last try
	unlock func() // set once a try has succeeded
}

// tryOnce locks the clone, and brings it up to date.
func (t *route) tryOnce(ctx context.Context) error {
	if t.isDown { // Probe first: a fetch would hold the lock for minutes if the server still does not answer.
		if err := t.probeBeforeFetch(ctx, t.request); err != nil {
			return err
		}
	}
	err := t.lockAndFetch(ctx)
	t.isDown = isUnavailable(err)
	return err
}

func (t *route) lockAndFetch(ctx context.Context) error {
	unlock, err := t.lockUnlessDown(ctx, t.request, t.rebuild)
	if err != nil {
		return err
	}
	t.rebuild = false
	if err = t.confirmAccess(ctx, t.request); err == nil {
		t.recordRepository()
		err = t.fetchLFS(ctx, t.request.LFS)
	}
	if err != nil {
		unlock()
		return err
	}
	t.unlock = unlock
	return nil
}

// routeList has a job's routes to a repository. There is one, or two if url.*.insteadOf applies: see insteadof.go.
type routeList []*route

// tryEach tries the routes in order until one works. Otherwise it returns the error that is most worth a wait.
func (routes routeList) tryEach(ctx context.Context) error {
	for i, t := range routes {
		if i > 0 {
			if _, err := fmt.Fprintf(t.out, "Trying %s instead, after this error: %s\n", t.url, describeLast(routes[i-1].err)); err != nil {
				return err
			}
		}
		t.err = t.refuseWithoutCertificate(ctx, t.tryOnce(ctx))
		if t.err == nil && i > 0 {
			t.noteFallback(t.request, t.clone)
		}
		if t.err == nil && t.lfsRefused && i+1 < len(routes) {
			return t.tryOtherForLFS(ctx, routes[i+1])
		}
		_, isRefused := errors.AsType[*jobfault.Failure](t.err)
		away, isAway := errors.AsType[*outage.Error](t.err)
		if ctx.Err() != nil || (!isRefused && !isAway) { // It has worked, or another address would not help.
			return t.err
		}
		if isAway && i > 0 { // The waiter has the subject of the first route.
			own := *away // Several jobs may share the error.
			own.Subject = cmp.Or(own.Subject, t.url)
			t.err = &own
		}
	}
	return slices.MaxFunc(routes, func(a, b *route) int { return cmp.Compare(rankWait(a.err), rankWait(b.err)) }).err
}

// tryOtherForLFS replaces a route that has the commits, but not all files in Git LFS. If the other route does no
// better, the job keeps this one, since its checkout may not need those files.
func (t *route) tryOtherForLFS(ctx context.Context, other *route) error {
	t.release()
	if other.err = other.tryOnce(ctx); other.err == nil {
		if !other.lfsRefused {
			return nil
		}
		other.release()
	}
	t.err = t.tryOnce(ctx)
	return t.err
}

func (t *route) release() {
	t.unlock()
	t.unlock = nil
}

// rankWait orders errors by how long a job may wait after them.
func rankWait(err error) int {
	away, isAway := errors.AsType[*outage.Error](err)
	if !isAway {
		return 0
	}
	switch away.Trouble {
	case outage.NoAccess:
		return 1
	case outage.NotFound, outage.NeedsLogin:
		return 2
	case outage.Unavailable, outage.Busy:
		return 4
	}
	return 3
}

// describeLast says what a try's error would mean if it were the last one.
func describeLast(err error) string {
	if away, ok := errors.AsType[*outage.Error](err); ok && away.Final != nil && !errors.Is(away.Final, errLFSWaitOver) {
		return away.Final.Error()
	}
	return err.Error()
}

func (routes routeList) findLocked() *route {
	return routes[slices.IndexFunc(routes, func(t *route) bool { return t.unlock != nil })]
}

// explainFailure returns the error with which a job has given up. A failure names the cause for each route,
// since only the user knows which of them should have worked.
func (routes routeList) explainFailure(ctx context.Context, err error) error {
	_, isFailure := errors.AsType[*jobfault.Failure](err)
	if !isFailure || len(routes) == 1 || ctx.Err() != nil {
		return err
	}
	var causes []string
	for _, t := range routes {
		if t.err != nil {
			causes = append(causes, describeLast(t.err))
		}
		if away, ok := errors.AsType[*outage.Error](t.err); ok && away.Trouble == outage.NoAccess {
			outage.NoteLackOfAccess(ctx)
		}
	}
	return newFailure("%s", strings.Join(slices.Compact(causes), "; and "))
}
