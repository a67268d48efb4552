//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// tokenRouter decides whether the engine's client fetches a registry's tokens through the worker's proxy.
// The engine has its own settings, so it may reach a registry that the proxy does not.
type tokenRouter struct {
	prefersDirect atomic.Bool // the way that has last worked
}

// tokenErrorPattern matches the failure of a request for a token.
var tokenErrorPattern = lazyregexp.New(`(?:^|: )failed to (?:authorize|fetch (?:anonymous|oauth) token): `)

// routedTry is the result of a build on one way.
type routedTry struct {
	err         error
	isDirect    bool
	lacksToken  bool   // err is the failure of a token's request
	isRefused   bool   // that request was answered with a refusal
	answer      string // the text of that failure, without names
	missedCache bool   // the build got no token for a cache that it would import
}

// buildOnEitherWay builds, and after a failed request for a token builds again on the other way.
func (t *tokenRouter) buildOnEitherWay(ctx context.Context, engine Engine, r Request, out io.Writer) error {
	if !hasProxy() {
		return engine.Build(ctx, r, out)
	}
	isDirect := t.prefersDirect.Load()
	first := buildOnWay(ctx, engine, r, out, isDirect, !isDirect && r.guard == nil) // a stopped build may have started a step
	if !first.lacksToken || !r.guard.allowsTry() {
		return first.err
	}
	tryOtherWay := func(last routedTry) routedTry {
		way := "without the proxy"
		if last.isDirect {
			way = "through the proxy"
		}
		if _, err := fmt.Fprintf(out, "%v; fetching the token %s\n", last.err, way); err != nil {
			return routedTry{err: err, missedCache: true}
		}
		next := buildOnWay(ctx, engine, r, out, !last.isDirect, false)
		if next.hasWorked() {
			t.prefersDirect.Store(next.isDirect)
		}
		return next
	}
	second := tryOtherWay(first)
	isRefusalUnchecked := first.isDirect && !first.isRefused && second.isRefused
	if second.lacksToken && (first.missedCache || isRefusalUnchecked) {
		first = second
		second = tryOtherWay(second)
	}
	if !second.lacksToken {
		return second.err
	}
	if first.isDirect {
		return chooseTokenError(second, first)
	}
	return chooseTokenError(first, second)
}

// buildOnWay builds once. A cache without a token fails no build, so stopsForCache ends the build if
// the other way may reach that cache.
func buildOnWay(ctx context.Context, engine Engine, r Request, out io.Writer, isDirect, stopsForCache bool) routedTry {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var missedCache atomic.Bool
	r.UsesProxy = !isDirect
	r.OnCacheError = func(image, reason string) {
		err := classifyError(reason, image)
		if cache := judgeTry(err); cache.lacksToken && !cache.isRefused {
			missedCache.Store(true)
			if stopsForCache {
				stop(err)
			}
		}
	}
	try := judgeTry(engine.Build(ctx, r, out))
	try.isDirect = isDirect
	try.missedCache = missedCache.Load()
	return try
}

func judgeTry(err error) routedTry {
	try := routedTry{err: err}
	var text, remote string
	if f, ok := errors.AsType[*jobfault.Failure](err); ok {
		text = f.Text
		remote = f.Remote
		try.isRefused = true
	} else if transient, ok := errors.AsType[*TransientError](err); ok {
		text = transient.Text
		remote = transient.Remote
	}
	try.answer = withoutNames(text, remote)
	try.lacksToken = remote != "" && tokenErrorPattern.MatchString(text)
	try.isRefused = try.lacksToken && (try.isRefused || findRefusal(try.answer) != "")
	return try
}

// hasWorked reports whether a build has got all tokens that it needed until its end.
func (t routedTry) hasWorked() bool {
	_, isFailure := errors.AsType[*jobfault.Failure](t.err)
	hasResult := t.err == nil || isFailure
	return hasResult && !t.lacksToken && !t.missedCache
}

// chooseTokenError returns the error that says most about the registry, if both ways have failed. One of
// them may never work at this site.
func chooseTokenError(proxied, direct routedTry) error {
	rank := func(t routedTry) int {
		switch {
		case t.isRefused:
			return 3
		case retryablePattern.MatchString(t.answer):
			return 2
		case !noSuchHostPattern.MatchString(t.answer):
			return 1
		}
		return 0
	}
	if rank(direct) > rank(proxied) {
		return direct.err
	}
	return proxied.err
}
