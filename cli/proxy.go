package cli

import (
	"cmp"
	"os"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/dial"
	"github.com/weirbuild/weir/proto/client"
)

// proxyEnv names the variable that holds the proxy when --http-proxy is not given.
const proxyEnv = "WEIR_HTTP_PROXY"

func (e *env) addProxyFlag(fs *pflag.FlagSet) {
	fs.StringVar(&e.httpProxy, "http-proxy", "", "reach the cluster through the HTTP proxy at this `URL` (default: $"+proxyEnv+", the place for one with a password)")
}

// proxyURL returns the proxy that the user named, or "".
func (e *env) proxyURL() (string, error) {
	text, from := cmp.Or(e.httpProxy, os.Getenv(proxyEnv)), "--http-proxy"
	if e.httpProxy == "" {
		from = "$" + proxyEnv
	}
	if _, err := dial.ParseProxy(text); err != nil {
		return "", usageError("%s: %w", from, err)
	}
	return text, nil
}

// completeOptions adds what all clients of a command have in common.
func (e *env) completeOptions(o client.Options) (_ client.Options, err error) {
	o.Agent = "weir/" + e.version
	o.Proxy, err = e.proxyURL()
	return o, err
}
