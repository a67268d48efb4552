//go:build linux

package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

// Config configures where images come from.
type Config struct {
	// Mirrors are asked in order, before the registry that they mirror.
	Mirrors []Mirror
	// RedirectTargets are the private addresses to which registries may redirect.
	RedirectTargets []netip.Prefix
	// Keychain has the credentials for registries. It may be nil.
	Keychain authn.Keychain
	// IsKeychainLimited means that Keychain is used only for jobs with logins.Set.HasWorkerLogins,
	// and never for mirrors.
	IsKeychainLimited bool
	// Outages waits for unavailable registries. The fetcher sets its Known and Subject.
	Outages outage.Waiter
	// StallTimeout is how long a registry may send nothing; 0: a default.
	StallTimeout time.Duration
	// Layers keeps downloaded layers for other images. It may be nil.
	Layers *LayerCache
	// Local allows oci:PATH and docker-archive:PATH, which can read any file.
	Local bool
	// Fallback is the platform to take from an index that lacks the native one; "": none.
	Fallback platform.Name
}

// Fetcher fetches images.
type Fetcher struct {
	cfg     Config
	network http.RoundTripper
	known   *sync.Map // hosts of the registries that have answered
	granted *grantSet // remembers successful checks of access; see CheckAccess
	choice  platformChoice

	failsFast     bool      // do not wait for a registry that is unavailable or busy
	silentMirrors *sync.Map // has each Mirror that was silent in a job's check of a tag; nil without ForJob
}

var _ container.Fetcher = (*Fetcher)(nil)

// New returns a fetcher.
func New(c Config) *Fetcher {
	if c.Keychain == nil {
		c.Keychain = anonymous{}
	}
	return &Fetcher{
		cfg:     c,
		network: redirectTransport{stallTransport{newBaseTransport(), cmp.Or(c.StallTimeout, defaultStallTimeout)}, c.RedirectTargets},
		known:   &sync.Map{},
		granted: &grantSet{},
		choice:  platformChoice{fallback: c.Fallback},
	}
}

// ForPlatform implements container.Fetcher.
func (f *Fetcher) ForPlatform(wanted platform.Name) container.Fetcher {
	other := *f
	other.choice.wanted = wanted
	return &other
}

// WithoutWaiting implements container.Fetcher.
func (f *Fetcher) WithoutWaiting() container.Fetcher {
	other := *f
	other.failsFast = true
	return &other
}

// ForJob implements container.Fetcher.
func (f *Fetcher) ForJob() container.Fetcher {
	other := *f
	other.silentMirrors = &sync.Map{}
	return &other
}

type anonymous struct{}

func (anonymous) Resolve(authn.Resource) (authn.Authenticator, error) { return authn.Anonymous, nil }

// Fetch implements container.Fetcher.
func (f *Fetcher) Fetch(ctx context.Context, ref string, l *logins.Set, dir string, out io.Writer) (container.Image, error) {
	img, err := f.openImage(ctx, ref, l, out)
	if err != nil {
		return container.Image{}, err
	}
	described, err := describeImage(img, ref)
	if err != nil {
		return container.Image{}, err
	}
	err = unpackImage(ctx, img, dir)
	if pulled, ok := img.(resumableImage); ok && pulled.from.layers != nil && syserr.IsDiskFull(err) {
		fmt.Fprintln(out, "the disk is full: removing the kept layers, and downloading the image again")
		err = unpackWithoutCache(ctx, pulled, dir)
	}
	if err != nil {
		return container.Image{}, f.explainFetchError(ctx, ref, l, err)
	}
	f.recordDownload(ctx, ref, described.Digest, l)
	return described, nil
}

// Describe implements container.Fetcher.
func (f *Fetcher) Describe(ctx context.Context, ref string, l *logins.Set, out io.Writer) (container.Image, error) {
	img, err := f.openImage(ctx, ref, l, out)
	if err != nil {
		return container.Image{}, err
	}
	return describeImage(img, ref)
}

func describeImage(img v1.Image, ref string) (container.Image, error) {
	digest, err := img.Digest()
	if err != nil {
		return container.Image{}, fmt.Errorf("fetch image %s: %w", ref, err)
	}
	config, err := img.ConfigFile()
	if err != nil {
		return container.Image{}, fmt.Errorf("fetch image %s: %w", ref, err)
	}
	if config.OS != "" && config.OS != "linux" {
		return container.Image{}, jobfault.Failed("image %s is for %s, and this worker runs linux/%s", ref, config.Platform(), runtime.GOARCH)
	}
	tagDigest := digest
	if pulled, ok := img.(resumableImage); ok {
		img = pulled.Image
		tagDigest = pulled.tagDigest
	}
	_, isFallback := img.(fallbackImage)
	c := config.Config
	return container.Image{
		Digest: digest.String(), TagDigest: tagDigest.String(), IsFallback: isFallback,
		Env: c.Env, Architecture: config.Architecture, Variant: config.Variant,
		Entry: &container.Entry{
			Entrypoint: c.Entrypoint, Cmd: c.Cmd, User: c.User, Dir: c.WorkingDir,
			Ports: slices.Sorted(maps.Keys(c.ExposedPorts)), Volumes: slices.Sorted(maps.Keys(c.Volumes)),
		},
	}, nil
}

// openImage finds an image in a local file, or else at its registry's mirrors in order and then at the
// registry itself. It waits through an outage, and starts again with the mirrors at each try.
func (f *Fetcher) openImage(ctx context.Context, ref string, l *logins.Set, out io.Writer) (v1.Image, error) {
	if kind, path, ok := localRef(ref); ok {
		if !f.cfg.Local {
			return nil, jobfault.Failed("image %s is a local file, which only `weir obuilder build` can read: push the image to a registry", ref)
		}
		return openLocal(kind, path, f.choice)
	}
	parsed, err := name.ParseReference(ref)
	if err != nil {
		return nil, jobfault.Failed("image reference %s: %s", ref, err)
	}
	origin := func(ctx context.Context) (*registry, error) {
		return f.connectOrigin(ctx, parsed, l, out)
	}
	var img resumableImage
	wait := f.newWait(ref, parsed, l)
	err = wait.retryRequest(ctx, out, func(ctx context.Context) (err error) {
		var mirrorOutage *outage.Error
		prompt, silent := f.splitMirrors(parsed)
		for i, m := range slices.Concat(prompt, silent) {
			if i == len(prompt) {
				fmt.Fprintf(out, "mirror %s was silent when this job checked a tag: asking the registry first\n", m.Host+m.Path)
				if img, err = f.fromOriginFirst(ctx, parsed, l, origin, silent, out); err == nil || ctx.Err() != nil {
					return err
				}
				fmt.Fprintf(out, "the registry did not provide %s: %s\n", ref, l.Mask(firstErrorLine(err)))
			}
			if img, err = f.fromMirror(ctx, m, parsed, origin, out); err == nil || ctx.Err() != nil {
				return err
			}
			fmt.Fprintf(out, "mirror %s did not provide %s: %s\n", m.Host+m.Path, ref, l.Mask(firstErrorLine(err)))
			if away, ok := errors.AsType[*outage.Error](err); ok && (mirrorOutage == nil || away.Trouble == outage.Unavailable) {
				mirrorOutage = away
			}
		}
		r, err := origin(ctx)
		if err == nil {
			img, err = r.fetchImage(ctx, f.choice)
		}
		return blameMirror(err, mirrorOutage)
	})
	if err != nil {
		return nil, f.explainFetchError(ctx, ref, l, err)
	}
	if !img.from.isMirror { // A mirror's answer does not show that this worker can ever reach the registry.
		_ = wait.History.RecordSuccess(wait.Subject) // without the record, a later wait may only be shorter
	}
	wait.Known = true
	img.from.wait = wait
	return img, nil
}

// registryName returns the usual name of a registry.
func registryName(ref name.Reference) string {
	registry := ref.Context().RegistryStr()
	if registry == name.DefaultRegistry {
		return "docker.io"
	}
	return registry
}

// explainFetchError returns a Failure if the reference is wrong or access is denied, and otherwise a masked
// registry error.
func (f *Fetcher) explainFetchError(ctx context.Context, ref string, l *logins.Set, err error) error {
	noPlatform, lacksPlatform := errors.AsType[*container.MissingPlatformError](err)
	failure, isFailure := errors.AsType[*jobfault.Failure](err)
	none, isAbsent := errors.AsType[*outage.NoHostError](err)
	away, isAway := errors.AsType[*outage.Error](err)
	answer, isAnswer := errors.AsType[*transport.Error](err)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case lacksPlatform:
		return &container.MissingPlatformError{Failure: jobfault.Failed("image %s: %s", ref, noPlatform)}
	case isFailure:
		return jobfault.Failed("image %s: %s", ref, failure)
	case isAbsent:
		return jobfault.Failed("image %s: %s", ref, none)
	case errors.Is(err, remote.ErrSchema1):
		return jobfault.Failed("image %s has the outdated manifest schema 1: push it again with a current Docker", ref)
	case isAway: // Secrets are already masked in the text of an outage.Error.
		return fmt.Errorf("fetch image %s: %w", ref, away)
	case isAnswer && answer.StatusCode == http.StatusNotFound:
		return jobfault.Failed("image %s does not exist in its registry: check the name and the tag%s%s",
			ref, explainLogins(ref, l), f.explainWithheldLogin(ctx, ref, l))
	case isAnswer && (answer.StatusCode == http.StatusUnauthorized || answer.StatusCode == http.StatusForbidden):
		if why := explainLogins(ref, l); why != "" {
			return jobfault.Failed("image %s: the registry denied access%s%s", ref, why, f.explainWithheldLogin(ctx, ref, l))
		}
		if parsed, err := name.ParseReference(ref); err == nil && l.Knows(parsed.Context()) {
			return jobfault.Failed("image %s: the registry denied access to the job's login: check the name, and the secret %s", ref, logins.Secret)
		}
		if f.cfg.IsKeychainLimited && !l.HasWorkerLogins() {
			return jobfault.Failed("image %s: the registry denied access: "+
				"check the name, give the job a login (--secret %s:FILE), "+
				"or give the worker a login and name this client in its --registry-logins-for", ref, logins.Secret)
		}
		return jobfault.Failed("image %s: the registry denied access: "+
			"check the name, or give the job (--secret %s:FILE) or the worker credentials for the registry", ref, logins.Secret)
	}
	if text := err.Error(); l.Mask(text) != text {
		return fmt.Errorf("fetch image %s: %s", ref, l.Mask(text))
	}
	return fmt.Errorf("fetch image %s: %w", ref, err)
}

// explainLogins explains why the job's config.json has no credentials for an image, as a suffix for an
// error; "" if there is nothing to add.
func explainLogins(ref string, l *logins.Set) string {
	parsed, err := name.ParseReference(ref)
	if err != nil || l.ExplainMissing(parsed.Context()) == "" {
		return ""
	}
	return "; " + l.ExplainMissing(parsed.Context())
}

// firstErrorLine returns the first line of an error's text.
func firstErrorLine(err error) string {
	first, _, _ := strings.Cut(err.Error(), "\n")
	return first
}
