//go:build linux

package fetch

import (
	"context"
	"io"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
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
	if digest := f.findDigestAtMirrors(ctx, parsed); digest != "" {
		return digest, nil
	}
	var digest string
	r, err := f.connectRegistry(ctx, parsed, l, f.network, io.Discard)
	if err == nil {
		digest, err = r.findDigest(ctx)
	}
	if err != nil {
		return "", f.explainFetchError(ctx, ref, l, err)
	}
	return digest, nil
}

// findDigestAtMirrors returns the first mirror's answer; "" if no mirror has the reference.
func (f *Fetcher) findDigestAtMirrors(ctx context.Context, ref name.Reference) string {
	for _, m := range f.cfg.Mirrors {
		if m.Registry != registryName(ref) {
			continue
		}
		for _, route := range m.candidateRoutes() {
			r, err := f.connectMirror(ctx, m, route, ref, io.Discard)
			if err != nil {
				continue
			}
			if digest, err := r.findDigest(ctx); err == nil {
				return digest
			}
		}
	}
	return ""
}
