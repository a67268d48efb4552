//go:build linux

package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

// registry is a repository on a registry or a mirror, with a connection to it.
type registry struct {
	ref       name.Reference
	transport http.RoundTripper // adds the login
	logins    *logins.Set
	wait      registryWait // for layers
	log       io.Writer
	layers    *LayerCache // may be nil
	isMirror  bool
	// alternative connects to another source of the layers, such as the registry that this one mirrors. It may be nil.
	alternative func(context.Context) (*registry, error)
}

// connectOrigin logs in to an image's own registry, as opposed to a mirror.
func (f *Fetcher) connectOrigin(ctx context.Context, ref name.Reference, l *logins.Set, log io.Writer) (*registry, error) {
	if f.failsFast {
		return f.connectRegistry(ctx, ref, l, f.network, log)
	}
	pause := outage.Pause{Waiter: f.newWait(ref.Name(), ref, l).Waiter, Service: (&registry{ref: ref}).serviceName()}
	hint := func(ctx context.Context) string { return f.explainWithheldLogin(ctx, ref.Name(), l) }
	return f.connectRegistry(ctx, ref, l, rateLimitTransport{f.network, log, pause, hint}, log)
}

// connectRegistry logs in to a registry. It tries the job's own logins first.
func (f *Fetcher) connectRegistry(
	ctx context.Context,
	ref name.Reference,
	l *logins.Set,
	way http.RoundTripper,
	log io.Writer,
) (*registry, error) {
	r := &registry{ref: ref, logins: l, log: log, layers: f.cfg.Layers}
	keys, err := f.findLogin(ctx, ref.Context(), l)
	if err != nil {
		return nil, err
	}
	way = routeCheckTransport{way, ref.Context().RegistryStr()}
	r.transport, err = transport.NewWithContext(ctx, ref.Context().Registry, keys, way, []string{ref.Context().Scope(transport.PullScope)})
	if err != nil {
		return nil, r.classifyLoginError(err)
	}
	f.known.Store(ref.Context().RegistryStr(), true)
	return r, nil
}

// findLogin returns the login that a job may use for a repository.
func (f *Fetcher) findLogin(ctx context.Context, repo name.Repository, l *logins.Set) (authn.Authenticator, error) {
	if f.cfg.IsKeychainLimited && !l.HasWorkerLogins() {
		return l.Resolve(repo)
	}
	return f.findWorkerLogin(ctx, repo, l)
}

// findWorkerLogin returns the worker's login for a repository, unless l has one. The lookup may run a credential
// helper, which go-containerregistry cannot stop, so findWorkerLogin waits for it only for a limited time.
func (f *Fetcher) findWorkerLogin(ctx context.Context, repo name.Repository, l *logins.Set) (keys authn.Authenticator, err error) {
	err = outage.CallWithin(ctx, "the credential helper in the worker's Docker configuration",
		outage.AnswerTimeout, func(ctx context.Context) (err error) {
			keys, err = syncs.Await(ctx, func() (authn.Authenticator, error) {
				keys, err := authn.Resolve(ctx, authn.NewMultiKeychain(l, f.cfg.Keychain), repo)
				if err != nil {
					err = fmt.Errorf("look for a login in the worker's ~/.docker/config.json: %w", err)
				}
				return keys, err
			})
			return err
		})
	return keys, err
}

func (r *registry) serviceName() string { return "registry " + r.ref.Context().RegistryStr() }

// findDigest asks which digest the reference names. It downloads the manifest only if the registry
// answers HEAD without a digest, since Docker Hub counts each download as a pull.
func (r *registry) findDigest(ctx context.Context) (string, error) {
	options := []remote.Option{remote.WithContext(ctx), remote.WithTransport(r.transport)}
	head, err := remote.Head(r.ref, options...)
	if err == nil {
		return head.Digest.String(), nil
	}
	answer, isAnswer := errors.AsType[*transport.Error](err)
	lacksHead := isAnswer && answer.StatusCode == http.StatusNotImplemented
	if isUnavailable(err) && !lacksHead {
		return "", r.classifyError(err)
	}
	manifest, err := remote.Get(r.ref, options...)
	if err != nil {
		return "", r.classifyError(err)
	}
	return manifest.Digest.String(), nil
}

// fetchImage returns an image without its layers.
func (r *registry) fetchImage(ctx context.Context, choice platformChoice) (resumableImage, error) {
	found, err := remote.Get(r.ref, remote.WithContext(ctx), remote.WithTransport(r.transport))
	if err != nil {
		return resumableImage{}, r.classifyError(err)
	}
	var img v1.Image
	if found.MediaType.IsIndex() {
		var index v1.ImageIndex
		if index, err = found.ImageIndex(); err == nil {
			img, err = choice.pickImage(index)
		}
	} else {
		img, err = found.Image()
		_, isPinned := r.ref.(name.Digest)
		if err == nil && (!isPinned || choice.isDigestOfTag) {
			err = choice.checkSingleImage(img)
		}
	}
	if err == nil {
		_, err = img.ConfigFile() // fetch it now; the image caches the configuration
	}
	return resumableImage{img, ctx, r, found.Digest}, r.classifyError(err)
}
