//go:build linux

package sandbox

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/container/engine"
)

// bypassProxy adds the names of services to no_proxy and NO_PROXY, if env configures a proxy.
// Programs differ in which of the two variables they prefer, so if only one is set, the other
// begins as a copy of it.
func bypassProxy(env, names []string) []string {
	values, hasProxy := map[string]string{}, false
	for _, v := range env {
		name, value, _ := strings.Cut(v, "=")
		values[name] = value
		hasProxy = hasProxy || (value != "" && slices.Contains([]string{"http_proxy", "https_proxy", "all_proxy", "grpc_proxy"}, strings.ToLower(name)))
	}
	if !hasProxy || len(names) == 0 {
		return env
	}
	for _, name := range []string{"no_proxy", "NO_PROXY"} {
		list := cmp.Or(values[name], values["no_proxy"], values["NO_PROXY"])
		if list != "*" { // Leave "*" as it is: it means all hosts only if it stands alone.
			list = strings.TrimPrefix(list+","+strings.Join(names, ","), ",")
		}
		env = engine.Environment(env).With(name + "=" + list)
	}
	return env
}
