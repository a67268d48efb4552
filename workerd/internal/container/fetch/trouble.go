//go:build linux

package fetch

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/container/sharedwait"
)

// registryWait repeats the requests for one image by the rule of package outage.
type registryWait struct {
	outage.Waiter
	failsFast bool
	explain   func(error) error // turns a wrong reference or denied access into the job's failure
}

func (f *Fetcher) newWait(ref string, parsed name.Reference, l *logins.Set) registryWait {
	w := registryWait{Waiter: f.cfg.Outages, failsFast: f.failsFast}
	w.Subject = "image " + parsed.Context().Name()
	_, w.Known = f.known.Load(parsed.Context().RegistryStr())
	w.explain = func(err error) error { return f.explainFetchError(context.Background(), ref, l, err) }
	return w
}

func (w registryWait) retryRequest(ctx context.Context, log io.Writer, try func(context.Context) error) error {
	if w.failsFast {
		return try(ctx)
	}
	if relay := sharedwait.RelayOf(ctx); relay != nil {
		return relay.Do(ctx, w.Waiter, w.explain, try)
	}
	return w.Do(ctx, log, try)
}

// classifyError returns an *outage.Error for a failed request, unless the registry has clearly refused it.
func (r *registry) classifyError(err error) error {
	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, isUnrouted := errors.AsType[*noRouteError](err)
	switch {
	case err == nil:
		return nil
	case isUntrusted:
		return r.troubleError(outage.NoAccess, err)
	case isUnrouted:
		return r.troubleError(outage.NoRoute, err)
	case isUnavailable(err):
		return r.outageError(err)
	case isRefusal(err):
		return explainRefusedRedirect(err)
	}
	return r.troubleError(outage.Unclear, err)
}

// classifyLoginError is classifyError for the requests for /v2/ and a token. They do not ask for an
// image, so a 404 is no refusal unless it has the protocol's codes.
func (r *registry) classifyLoginError(err error) error {
	answer, ok := errors.AsType[*transport.Error](err)
	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, isUnrouted := errors.AsType[*noRouteError](err)
	isNotFound := ok && answer.StatusCode == http.StatusNotFound
	switch {
	case !isNotFound || isUntrusted || isUnrouted:
	case answer.Request != nil && isPing(answer.Request):
		return r.troubleError(outage.NoRoute, err)
	case len(answer.Errors) == 0 && !isUnavailable(err):
		return r.troubleError(outage.Unclear, err)
	}
	return r.classifyError(err)
}

// isUnavailable reports whether a registry does not answer, or says that it cannot work now.
func isUnavailable(err error) bool {
	answer, isAnswer := errors.AsType[*transport.Error](err)
	_, isUnreachable := errors.AsType[*net.OpError](err)
	_, isUnknown := errors.AsType[*net.DNSError](err)
	slow, isNetError := errors.AsType[net.Error](err)
	switch {
	case isAnswer && (answer.StatusCode >= 500 || answer.StatusCode == http.StatusRequestTimeout):
	case isAnswer && answer.StatusCode == http.StatusTooManyRequests:
		// Only a mirror or a fetcher that fails fast gets here. Otherwise rateLimitTransport retries such requests.
	case isUnreachable, isUnknown, errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
	case errors.Is(err, errStalled):
	case isNetError && slow.Timeout(): // A timeout, for example in a TLS handshake.
	default:
		return false
	}
	return true
}

// isRefusal reports whether the registry has clearly refused a request, or this worker its answer.
func isRefusal(err error) bool {
	if answer, ok := errors.AsType[*transport.Error](err); ok {
		code := answer.StatusCode
		hasRefusingStatus := code == http.StatusUnauthorized || code == http.StatusForbidden || code == http.StatusNotFound
		return hasRefusingStatus || len(answer.Errors) > 0
	}
	_, isFailure := errors.AsType[*jobfault.Failure](err)
	return isFailure || errors.Is(err, remote.ErrSchema1) || isRefusedAddress(err)
}

// outageError says that the registry is unavailable.
func (r *registry) outageError(err error) *outage.Error {
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return &outage.Error{Service: r.serviceName(), Err: dns}
	}
	if proxy, ok := errors.AsType[*outage.ProxyLoginError](err); ok {
		return &outage.Error{Service: r.serviceName(), Err: proxy}
	}
	return &outage.Error{Service: r.serviceName(), Err: errors.New(r.logins.Mask(firstErrorLine(err)))}
}

// troubleError describes a failure that is the result itself once the wait is over.
func (r *registry) troubleError(trouble outage.Trouble, err error) error {
	away := r.outageError(err)
	away.Trouble = trouble
	away.Final = err
	return away
}
