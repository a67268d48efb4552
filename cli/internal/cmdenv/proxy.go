package cmdenv

import (
	"cmp"
	"os"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/proto/client"
)

// ProxyEnv names the variable that holds the proxy when --http-proxy is not given.
const ProxyEnv = "WEIR_HTTP_PROXY"

func (e *Env) AddProxyFlag(fs *pflag.FlagSet) {
	fs.StringVar(&e.HTTPProxy, "http-proxy", "",
		"reach the cluster through the HTTP proxy at this `URL` (default: $"+ProxyEnv+", the place for one with a password)")
}

// ProxyURL returns the proxy that the user named, or "".
func (e *Env) ProxyURL() (string, error) {
	text := cmp.Or(e.HTTPProxy, os.Getenv(ProxyEnv))
	from := "--http-proxy"
	if e.HTTPProxy == "" {
		from = "$" + ProxyEnv
	}
	if _, err := dial.ParseProxy(text); err != nil {
		return "", UsageError("%s: %w", from, err)
	}
	return text, nil
}

// CompleteOptions adds the options that all clients of a command share: the user agent, the HTTP
// proxy, and the warning of an expiry.
func (e *Env) CompleteOptions(o client.Options) (_ client.Options, err error) {
	o.Agent = "weir/" + e.Version
	o.Expiring = func(line string) {
		if !e.hasWarnedOfExpiry.Swap(true) {
			e.PrintStatus("warning: %s", ui.Clean(line))
		}
	}
	o.Proxy, err = e.ProxyURL()
	return o, err
}
