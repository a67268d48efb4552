//go:build linux

package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// Mirror is a mirror of a registry.
type Mirror struct {
	Registry string // the mirrored registry, as image references name it: docker.io
	Host     string // host or host:port
	Path     string // "" or /a/b
	Plain    bool   // http, not https
}

// ParseMirror parses REGISTRY=URL.
func ParseMirror(text string) (Mirror, error) {
	if strings.Contains(text, "@") { // Do not quote text in this error: it may contain a password.
		return Mirror{}, errors.New("the address of a registry mirror contains a login: " +
			"remove it, and run docker login for the mirror as the worker's user")
	}
	registry, address, _ := strings.Cut(text, "=")
	u, err := url.Parse(address)
	if err != nil || registry == "" || !isPlainWebAddress(u) {
		return Mirror{}, fmt.Errorf("registry mirror %q: write REGISTRY=URL, as in docker.io=https://mirror.example.org", text)
	}
	if registry == name.DefaultRegistry || registry == "registry-1.docker.io" {
		registry = "docker.io"
	}
	return Mirror{Registry: registry, Host: u.Host, Path: strings.TrimRight(u.Path, "/"), Plain: u.Scheme == "http"}, nil
}

// isPlainWebAddress reports whether u is an HTTP or HTTPS address with a host, and without a query
// or a fragment.
func isPlainWebAddress(u *url.URL) bool {
	isWeb := u.Scheme == "http" || u.Scheme == "https"
	hasExtras := u.RawQuery != "" || u.Fragment != ""
	return isWeb && u.Host != "" && !hasExtras
}

// route says where a mirror keeps its repositories: at HOST/root/v2/project/REPOSITORY.
type route struct{ root, project string }

// candidateRoutes returns the possible meanings of the mirror's path. Unless it contains /v2, it is either
// a project, as in Harbor, or the registry's location on a web server, as in Nexus.
func (m Mirror) candidateRoutes() []route {
	if root, project, ok := strings.Cut(m.Path+"/", "/v2/"); ok {
		return []route{{root, strings.TrimSuffix("/"+project, "/")}}
	}
	if m.Path == "" {
		return []route{{}}
	}
	return []route{{project: m.Path}, {root: m.Path}}
}

// fromMirror asks a mirror. It does not use the job's logins, because all jobs share the
// result. If the mirror is unavailable, the error is an *outage.Error.
func (f *Fetcher) fromMirror(
	ctx context.Context, m Mirror, ref name.Reference, origin func(context.Context) (*registry, error), out io.Writer,
) (resumableImage, error) {
	var reasons []string
	var unavailable, unrouted error
	hasAnswered := false
	for _, route := range m.candidateRoutes() {
		r, err := f.connectMirror(ctx, m, route, ref, out)
		if err == nil {
			r.isMirror = true
			r.alternative = origin
			var img resumableImage
			if img, err = r.fetchImage(ctx, f.choice); err == nil {
				return img, nil
			}
		}
		switch away, ok := errors.AsType[*outage.Error](err); {
		case ok && away.Trouble == outage.Unavailable:
			unavailable = err
		case ok && away.Trouble == outage.NoRoute:
			unrouted = err
		default:
			hasAnswered = true
		}
		reasons = append(reasons, firstErrorLine(err))
	}
	switch {
	case unavailable != nil:
		return resumableImage{}, unavailable
	case !hasAnswered: // Otherwise the route without a registry was only the wrong meaning of the path.
		return resumableImage{}, unrouted
	}
	return resumableImage{}, errors.New(strings.Join(reasons, "; "))
}

// blameMirror returns the outage of a mirror in place of a failed lookup of its registry's name, and
// otherwise err. A worker without internet never finds that name, so the job must wait for the mirror.
// away is nil if no mirror is unavailable.
func blameMirror(err error, away *outage.Error) error {
	dns, isLookup := errors.AsType[*net.DNSError](err)
	switch {
	case !isLookup || away == nil:
		return err
	case away.Trouble == outage.Unavailable:
		// Keep only the text: if the mirror's name is missing too, that is no mistake of the job.
		return &outage.Error{Service: away.Service, Err: errors.New(away.Err.Error())}
	case dns.IsNotFound:
		return &outage.Error{Service: away.Service, Err: away.Err, Trouble: away.Trouble, Final: &outage.NoHostError{Host: dns.Name}}
	}
	return err
}

// chooseLayerError returns why neither a mirror nor its registry has sent a layer. The first one's refusal
// is final only if the second refuses too, or does not answer in time.
func chooseLayerError(ofFirst, ofSecond error) error {
	_, isFirstAway := errors.AsType[*outage.Error](ofFirst)
	away, isSecondAway := errors.AsType[*outage.Error](ofSecond)
	if isFirstAway || !isSecondAway || away.Trouble == outage.NoAccess {
		return ofFirst
	}
	return &outage.Error{Service: away.Service, Err: away.Err, Trouble: outage.Unclear, Final: ofFirst}
}

func (f *Fetcher) connectMirror(ctx context.Context, m Mirror, route route, ref name.Reference, out io.Writer) (*registry, error) {
	var options []name.Option
	if m.Plain {
		options = append(options, name.Insecure)
	}
	text := m.Host + route.project + "/" + ref.Context().RepositoryStr()
	if digest, ok := ref.(name.Digest); ok {
		text += "@" + digest.DigestStr()
	} else {
		text += ":" + ref.Identifier()
	}
	mirrored, err := name.ParseReference(text, options...)
	if err != nil {
		return nil, err
	}
	return f.connectRegistry(ctx, mirrored, nil, pathPrefixTransport{f.network, mirrored.Context(), route.root}, out)
}

// pathPrefixTransport puts root in front of the path of each request for repo. It is for a registry
// that lives below a path on its web server.
type pathPrefixTransport struct {
	next http.RoundTripper
	repo name.Repository
	root string
}

func (t pathPrefixTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ours := r.URL.Path == "/v2/" || strings.HasPrefix(r.URL.Path, "/v2/"+t.repo.RepositoryStr()+"/")
	if t.root != "" && ours && r.URL.Host == t.repo.RegistryStr() {
		r = r.Clone(r.Context())
		r.URL.Path = t.root + r.URL.Path
		r.URL.RawPath = ""
	}
	return t.next.RoundTrip(r)
}
