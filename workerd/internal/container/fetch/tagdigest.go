//go:build linux

package fetch

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

// FindTagDigest implements container.Fetcher. Like Fetch, it asks the mirrors before the registry.
func (f *Fetcher) FindTagDigest(ctx context.Context, ref string, l *logins.Set) (string, error) {
	if _, _, ok := localRef(ref); ok {
		img, err := f.Describe(ctx, ref, l, io.Discard)
		return img.TagDigest, err
	}
	parsed, err := name.ParseReference(ref)
	if err != nil {
		return "", jobfault.Failed("image reference %s: %s", ref, err)
	}
	digest, mirrorOutage := f.findDigestAtMirrors(ctx, parsed)
	if digest != "" {
		return digest, nil
	}
	r, err := f.connectRegistry(ctx, parsed, l, f.network, io.Discard)
	if err == nil {
		digest, err = r.findDigest(ctx)
	}
	switch {
	case err == nil:
		return digest, nil
	case mirrorOutage != nil: // The mirror may have an image that the registry lacks.
		return "", f.explainFetchError(ctx, ref, l, mirrorOutage)
	}
	return "", f.explainTagError(ctx, ref, l, err)
}

// DescribeTagDigest implements container.Fetcher. It asks by digest, since a mirror or a cache may still have the old tag.
func (f *Fetcher) DescribeTagDigest(ctx context.Context, ref, tagDigest string, l *logins.Set, out io.Writer) (container.Image, error) {
	other := *f
	other.choice.isDigestOfTag = true
	return other.Describe(ctx, ref+"@"+tagDigest, l, out)
}

// explainTagError is explainFetchError for a request for a tag's digest, which may give a *container.MissingTagError.
func (f *Fetcher) explainTagError(ctx context.Context, ref string, l *logins.Set, err error) error {
	explained := f.explainFetchError(ctx, ref, l, err)
	failure, isFailure := errors.AsType[*jobfault.Failure](explained)
	if isFailure && isMissingManifest(ref, err) {
		return &container.MissingTagError{Failure: failure}
	}
	return explained
}

// isMissingManifest reports whether err is a 404 for a manifest from the registry of ref. A 404 of a
// token service or of a redirect's target is not, nor is one of a proxy: see routeCheckTransport.
func isMissingManifest(ref string, err error) bool {
	answer, isAnswer := errors.AsType[*transport.Error](err)
	_, isUnrouted := errors.AsType[*noRouteError](err)
	if !isAnswer || isUnrouted || answer.StatusCode != http.StatusNotFound || answer.Request == nil {
		return false
	}
	parsed, err := name.ParseReference(ref)
	asked := answer.Request.URL
	return err == nil && asked.Host == parsed.Context().RegistryStr() && strings.HasSuffix(asked.Path, "/manifests/"+parsed.Identifier())
}

// findDigestAtMirrors returns the first mirror's answer; "" if no mirror has the reference. unavailable is
// then the error of a mirror that has given no answer, or nil.
func (f *Fetcher) findDigestAtMirrors(ctx context.Context, ref name.Reference) (digest string, unavailable error) {
	for _, m := range f.cfg.Mirrors {
		if m.Registry != registryName(ref) {
			continue
		}
		digest, away := f.findDigestAtMirror(ctx, m, ref)
		if digest != "" {
			return digest, nil
		}
		unavailable = cmp.Or(away, unavailable)
	}
	return "", unavailable
}

// findDigestAtMirror is findDigestAtMirrors for one mirror. It takes at most half of the time that is left, so that
// the next mirror or the registry can still answer.
func (f *Fetcher) findDigestAtMirror(ctx context.Context, m Mirror, ref name.Reference) (digest string, unavailable error) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	for _, route := range m.candidateRoutes() {
		r, err := f.connectMirror(ctx, m, route, ref, io.Discard)
		if err == nil {
			digest, err = r.findDigest(ctx)
		}
		if err == nil {
			return digest, nil
		}
		if ctx.Err() != nil {
			f.noteSilentMirror(m)
			return "", &outage.Error{Service: "mirror " + m.Host + m.Path, Err: errors.New("it has not answered in time")}
		}
		if away, ok := errors.AsType[*outage.Error](err); ok && away.Trouble == outage.Unavailable {
			unavailable = away
		}
	}
	return "", unavailable
}
