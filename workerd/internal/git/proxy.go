package git

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

var (
	// proxyRefusal matches the words of curl and git-lfs for a proxy that refuses its login. Tinyproxy
	// answers a wrong password with 401.
	proxyRefusal = lazyregexp.New(`(?m)returned error: 407|CONNECT tunnel failed, response 40[17]|` +
		`HTTP code 40[17] from proxy|rejected by the SOCKS5 server|"https://\S*": (Proxy Authentication Required|Unauthorized)$`)
	// webLogin matches the login in an address. Only a proxy's address can have one.
	webLogin = lazyregexp.New(`((?:https?|socks\w*)://)[^\s/]*@`)
)

// explainProxy returns the messages of a failed request without a proxy's login. If a proxy has refused
// its login, a last line names that proxy, which git does not.
func (c *clone) explainProxy(ctx context.Context, output string) string {
	output = webLogin.ReplaceAllString(output, "$1")
	if !proxyRefusal.MatchString(output) {
		return output
	}
	address := c.url
	usesTunnel := strings.Contains(output, "CONNECT") || usesSSH(c.url) // after a redirect, or for Git LFS
	if usesTunnel && !strings.HasPrefix(c.url, "https://") {
		address = "https://" + c.parsedAddress().Host + "/"
	}
	proxy := describeProxy(c.findProxy(ctx, address))
	if proxy == "" {
		return output
	}
	refusal := &outage.ProxyLoginError{Proxy: proxy}
	return strings.TrimSuffix(output, "\n") + "\nerror: " + refusal.Error() + "\n"
}

// findProxy returns the proxy that git uses for a web address, with its login, or "".
func (c *clone) findProxy(ctx context.Context, address string) string {
	configured, ok, _ := c.runGit(ctx, command{dir: c.dir, env: []string{"GIT_DIR=" + c.missingDir()},
		args: []string{"config", "--get-urlmatch", "http.proxy", address}})
	if ok {
		return strings.TrimSpace(configured)
	}
	names := []string{"http_proxy"}
	if strings.HasPrefix(address, "https://") {
		names = []string{"https_proxy", "HTTPS_PROXY"}
	}
	for _, name := range slices.Concat(names, []string{"all_proxy", "ALL_PROXY"}) {
		if proxy := lookUpVariable(c.access.env, name); proxy != "" {
			return proxy
		}
	}
	return ""
}

// describeProxy returns the host and the port of [SCHEME://][LOGIN@]HOST[:PORT], or "" for any other text.
func describeProxy(proxy string) string {
	scheme, rest, hasScheme := strings.Cut(proxy, "://")
	if !hasScheme {
		rest = proxy
	}
	// Cut the login off first. Git allows characters in it that url.Parse refuses.
	u, err := url.Parse("//" + rest[strings.LastIndex(rest, "@")+1:])
	if err != nil || u.Hostname() == "" {
		return ""
	}
	defaultPort := "1080" // curl's
	if scheme == "https" {
		defaultPort = "443"
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPort))
}
