//go:build linux

package sandbox

import (
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/network/noproxy"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
)

// bypassProxy adds the names of services to no_proxy and NO_PROXY, if env configures a proxy.
func bypassProxy(env, names []string) []string {
	values := map[string]string{}
	hasProxy := false
	for _, v := range env {
		name, value, _ := strings.Cut(v, "=")
		values[name] = value
		isProxy := slices.Contains([]string{"http_proxy", "https_proxy", "all_proxy", "grpc_proxy"}, strings.ToLower(name))
		hasProxy = hasProxy || (value != "" && isProxy)
	}
	if !hasProxy || len(names) == 0 {
		return env
	}
	getenv := func(name string) string { return values[name] }
	return engine.Environment(env).With(noproxy.AddHosts(getenv, names...)...)
}
