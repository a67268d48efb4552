//go:build linux

package fetch

import (
	"context"
	"io"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

// A pull waits much longer for a silent mirror than the check of a tag does. So once a job's check has found a mirror
// silent, the job's pulls ask the registry first. They still wait for the mirror if the registry cannot give the image.

func (f *Fetcher) noteSilentMirror(m Mirror) {
	if f.silentMirrors != nil {
		f.silentMirrors.Store(m, true)
	}
}

func (f *Fetcher) wasSilent(m Mirror) bool {
	if f.silentMirrors == nil {
		return false
	}
	_, isNoted := f.silentMirrors.Load(m)
	return isNoted
}

// splitMirrors returns the mirrors of a reference's registry: those that were silent in the job's check, and the others.
func (f *Fetcher) splitMirrors(ref name.Reference) (prompt, silent []Mirror) {
	for _, m := range f.cfg.Mirrors {
		switch {
		case m.Registry != registryName(ref):
		case f.wasSilent(m):
			silent = append(silent, m)
		default:
			prompt = append(prompt, m)
		}
	}
	return prompt, silent
}

// fromOriginFirst asks the registry ahead of silent mirrors, which remain the alternative for the image's layers.
// It waits for no rate limit, since a mirror may be sooner.
func (f *Fetcher) fromOriginFirst(
	ctx context.Context, ref name.Reference, l *logins.Set, origin func(context.Context) (*registry, error), silent []Mirror, out io.Writer,
) (resumableImage, error) {
	r, err := f.connectRegistry(ctx, ref, l, f.network, out)
	if err != nil {
		return resumableImage{}, err
	}
	r.alternative = func(ctx context.Context) (_ *registry, err error) {
		for _, m := range silent {
			var img resumableImage
			if img, err = f.fromMirror(ctx, m, ref, origin, out); err == nil {
				return img.from, nil
			}
		}
		return nil, err
	}
	return r.fetchImage(ctx, f.choice)
}
