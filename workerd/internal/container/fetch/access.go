//go:build linux

package fetch

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"io"
	"slices"
	"sync"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

const (
	maxGrants         = 10_000 // a limit is needed, since some CI systems make a new login for each job
	maxParallelChecks = 8
)

// grant records that a login could download an image. It is a hash of the login, the repository and
// the image's digest.
type grant [sha256.Size]byte

// grantSet caches successful access checks, since Docker Hub counts each request for a manifest as
// a pull.
type grantSet struct {
	mu     sync.Mutex
	grants map[grant]bool
}

func (s *grantSet) hasGrant(g grant) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.grants[g]
}

func (s *grantSet) addGrant(g grant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.grants == nil || len(s.grants) >= maxGrants {
		s.grants = map[grant]bool{}
	}
	s.grants[g] = true
}

// FindPrivateDigest implements container.Fetcher. An image is not private if all jobs can get it, from a
// mirror or with the machine's own credentials.
func (f *Fetcher) FindPrivateDigest(ctx context.Context, ref string, l *logins.Set, out io.Writer) (digest string, _ error) {
	if _, _, ok := localRef(ref); ok || l == nil {
		return "", nil
	}
	parsed, err := name.ParseReference(ref)
	if err != nil {
		return "", jobfault.Failed("image reference %s: %s", ref, err)
	}
	if has, err := f.hasPrivateLogin(ctx, parsed.Context(), l); !has {
		return "", err
	}
	err = f.newWait(ref, parsed, l).retryRequest(ctx, out, func(ctx context.Context) error {
		r, err := f.connectOrigin(ctx, parsed, l, out)
		if err == nil {
			digest, err = r.findDigest(ctx)
		}
		return err
	})
	if err != nil {
		return "", f.explainTagError(ctx, ref, l, err)
	}
	return digest, nil
}

// hasPrivateLogin reports whether a job has a login for a repository that other jobs may lack.
func (f *Fetcher) hasPrivateLogin(ctx context.Context, repo name.Repository, l *logins.Set) (bool, error) {
	if !f.cfg.IsKeychainLimited || l.Knows(repo) {
		return l.Knows(repo), nil
	}
	keys, err := f.findLogin(ctx, repo, l)
	return err == nil && keys != authn.Anonymous, err
}

// WithholdsLogin implements container.Fetcher. A login that cannot be read counts too.
func (f *Fetcher) WithholdsLogin(ctx context.Context, ref string, l *logins.Set) bool {
	if _, _, isLocal := localRef(ref); isLocal || !f.cfg.IsKeychainLimited || l.HasWorkerLogins() {
		return false
	}
	parsed, err := name.ParseReference(ref)
	if err != nil {
		return false
	}
	repos := []name.Repository{parsed.Context()}
	for _, m := range f.cfg.Mirrors {
		if mirror, err := name.NewRegistry(m.Host); err == nil && m.Registry == registryName(parsed) {
			repos = append(repos, mirror.Repo(parsed.Context().RepositoryStr()))
		}
	}
	return slices.ContainsFunc(repos, func(repo name.Repository) bool {
		keys, err := f.findWorkerLogin(ctx, repo, nil)
		return err != nil || keys != authn.Anonymous
	})
}

// explainWithheldLogin returns a suffix for a message about a registry's refusal; "" if the worker's login would not be used anyway.
func (f *Fetcher) explainWithheldLogin(ctx context.Context, ref string, l *logins.Set) string {
	if parsed, err := name.ParseReference(ref); err != nil || l.Knows(parsed.Context()) || !f.WithholdsLogin(ctx, ref, l) {
		return ""
	}
	return "; the worker has a login for this registry, but --registry-logins-for does not name this client"
}

// CheckAccess implements container.Fetcher. It downloads the manifest and the configuration, which
// are verified by their digests, and the first byte of each layer.
func (f *Fetcher) CheckAccess(ctx context.Context, ref, digest string, l *logins.Set, out io.Writer) error {
	g, err := f.computeGrant(ctx, ref, digest, l)
	if err != nil || f.granted.hasGrant(g) {
		return err
	}
	img, err := f.openImage(ctx, ref+"@"+digest, l, out)
	if err != nil {
		return err
	}
	if err := checkLayers(ctx, img); err != nil {
		return f.explainFetchError(ctx, ref, l, err)
	}
	f.granted.addGrant(g)
	return nil
}

func checkLayers(ctx context.Context, img v1.Image) error {
	pulled, ok := img.(resumableImage)
	manifest, err := img.Manifest()
	if err != nil || !ok {
		return err
	}
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(maxParallelChecks)
	for _, layer := range manifest.Layers {
		checks.Go(func() error {
			d := &download{ctx: ctx, from: pulled.from, digest: layer.Digest, size: layer.Size, sum: sha256.New()}
			defer func() { _ = d.Close() }() // download.Close never fails
			_, err := io.CopyN(io.Discard, d, min(1, layer.Size))
			return err
		})
	}
	return checks.Wait()
}

// recordDownload remembers that a login has just fetched an image, so that CheckAccess need not ask
// the registry again.
func (f *Fetcher) recordDownload(ctx context.Context, ref, digest string, l *logins.Set) {
	if l == nil && !f.cfg.IsKeychainLimited { // no one will ask
		return
	}
	if g, err := f.computeGrant(ctx, ref, digest, l); err == nil {
		f.granted.addGrant(g)
	}
}

func (f *Fetcher) computeGrant(ctx context.Context, ref, digest string, l *logins.Set) (grant, error) {
	parsed, err := name.ParseReference(ref)
	if err != nil {
		return grant{}, jobfault.Failed("image reference %s: %s", ref, err)
	}
	keys, err := f.findLogin(ctx, parsed.Context(), l)
	if err != nil {
		return grant{}, err
	}
	login, err := authn.Authorization(ctx, keys)
	if err != nil {
		return grant{}, err
	}
	text, err := json.Marshal([]string{parsed.Context().Name(), digest, login.Username, login.Password, login.Auth, login.IdentityToken, login.RegistryToken})
	return sha256.Sum256(text), err
}
