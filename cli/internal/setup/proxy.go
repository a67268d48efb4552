package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/lazyregexp"
)

// The worker's variables for a proxy, which may contain a password, and the drop-in that gives them to its service.
const (
	proxyFile   = configDir + "/proxy.env"
	proxyDropIn = "/etc/systemd/system/weir-worker.service.d/00-weir-setup-proxy.conf"
)

// clusterProxyVariable is the worker's --http-proxy.
const clusterProxyVariable = "WEIR_HTTP_PROXY"

// Proxy is how a machine reaches the outside. A service inherits none of this.
type Proxy struct {
	Source    string            // the file that names it; empty: the machine has none
	URL       string            // it may contain a password
	Variables map[string]string // those that /etc/environment sets for all programs; none: the proxy may be only for packages or logins
}

var (
	proxyVariable = lazyregexp.New(`(?i)^[ \t]*(?:export[ \t]+)?((?:https?|all|no)_proxy|` + clusterProxyVariable + `)=["']?([^"'\s]+)`)
	packageProxy  = lazyregexp.New(`(?im)^[ \t]*(?:Acquire::https?::Proxy[ \t]+"|proxy[ \t]*=[ \t]*)(https?://[^"\s]+)`)
)

// FindProxy looks for a proxy where machines usually have it.
func (m Machine) FindProxy() Proxy {
	for _, pattern := range []string{"/etc/environment", "/etc/profile.d/*.sh", "/etc/apt/apt.conf", "/etc/apt/apt.conf.d/*", "/etc/dnf/dnf.conf"} {
		files, _ := filepath.Glob(m.underRoot(pattern)) // the pattern is valid
		for _, file := range files {
			p := Proxy{Source: filepath.Dir(pattern) + "/" + filepath.Base(file)}
			text, _ := m.readIfExists(p.Source) // a file that root cannot read configures nothing
			variables := parseProxyVariables(text)
			p.URL = cmp.Or(variables["https_proxy"], variables["HTTPS_PROXY"], variables["http_proxy"], variables["HTTP_PROXY"])
			if found := packageProxy.FindStringSubmatch(string(text)); found != nil {
				p.URL = found[1]
			}
			if p.Source == "/etc/environment" {
				p.Variables = variables
			}
			if p.URL != "" {
				return p
			}
		}
	}
	return Proxy{}
}

func parseProxyVariables(text []byte) map[string]string {
	variables := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if found := proxyVariable.FindStringSubmatch(line); found != nil {
			variables[found[1]] = found[2]
		}
	}
	return variables
}

// HasPassword reports whether jobs could learn a password from the variables.
func (p Proxy) HasPassword() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(p.Variables)), func(value string) bool { return strings.Contains(value, "@") })
}

// PassToJobs adds the variables to pass-env in a worker's further settings.
func (p Proxy) PassToJobs(settings string) string {
	all := parseSettings([]byte(settings))
	passed := all["pass-env"]
	names := strings.FieldsFunc(passed.Value, func(r rune) bool { return r == ',' || r == ' ' })
	for _, item := range passed.Content {
		names = append(names, item.Value)
	}
	if p.HasPassword() { // the other machine's proxy may have none
		names = slices.DeleteFunc(names, func(name string) bool { return p.Variables[name] != "" })
	} else {
		names = slices.AppendSeq(names, maps.Keys(p.Variables))
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == clusterProxyVariable })
	slices.Sort(names)
	delete(all, "pass-env")
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(all)) {
		line, _ := formatSetting(key, all[key]) // it has been written before
		text.WriteString(line)
	}
	if len(names) > 0 {
		line, _ := yaml.Marshal(map[string][]string{"pass-env": slices.Compact(names)}) // strings cannot fail
		text.Write(line)
	}
	return text.String()
}

// InstallProxy gives the worker's service the proxy's variables. With isForCluster, the worker also reaches the
// nodes through it.
func (m Machine) InstallProxy(ctx context.Context, p Proxy, isForCluster bool) error {
	text := "# From weir setup. After a change, restart weir-worker.\n"
	for _, name := range slices.Sorted(maps.Keys(p.Variables)) {
		text += fmt.Sprintf("%s='%s'\n", name, p.Variables[name])
	}
	if isForCluster {
		text += fmt.Sprintf("%s='%s'\n", clusterProxyVariable, p.URL)
	}
	err := errors.Join(os.MkdirAll(m.underRoot(configDir), 0o755), os.MkdirAll(m.underRoot(filepath.Dir(proxyDropIn)), 0o755))
	if err == nil {
		err = fsutil.WriteFile(m.underRoot(proxyFile), []byte(text), 0o600, fsutil.SoleWriter|fsutil.Durable)
	}
	if err == nil {
		err = fsutil.WriteFile(m.underRoot(proxyDropIn), []byte("[Service]\nEnvironmentFile=-"+proxyFile+"\n"), 0o644, fsutil.SoleWriter|fsutil.Durable)
	}
	if err == nil {
		_, err = runTool(ctx, "systemctl", "daemon-reload")
	}
	return err
}

// HasProxyFile reports whether InstallProxy has run on the machine.
func (m Machine) HasProxyFile() bool {
	_, err := os.Stat(m.underRoot(proxyFile))
	return err == nil
}

// ReadClusterProxy returns the proxy through which the worker reaches the nodes, or "".
func (m Machine) ReadClusterProxy() string {
	text, _ := m.readIfExists(proxyFile) // the service explains what is wrong with a file
	configured, _ := m.Setting(WorkerConfig, "http-proxy")
	return cmp.Or(parseProxyVariables(text)[clusterProxyVariable], configured)
}

// HasOwnVariables reports whether the service gets variables that may name a proxy.
func (s Service) HasOwnVariables(ctx context.Context) bool {
	variables, _ := s.readProperty(ctx, "Environment") // without an answer, it has none
	files, _ := s.readProperty(ctx, "EnvironmentFiles")
	return files != "" || strings.Contains(strings.ToLower(variables), "_proxy=")
}
