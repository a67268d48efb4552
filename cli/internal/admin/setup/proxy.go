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

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// proxyFile holds the worker's proxy variables, which may contain a password. proxyDropIn is the
// systemd drop-in that passes them to the worker's service.
const (
	proxyFile   = configDir + "/proxy.env"
	proxyDropIn = "/etc/systemd/system/weir-worker.service.d/00-weir-setup-proxy.conf"
)

// clusterProxyVariable is the environment variable for the worker's --http-proxy flag.
const clusterProxyVariable = "WEIR_HTTP_PROXY"

// Proxy is the HTTP proxy that is configured on a machine. systemd services do not inherit this
// configuration.
type Proxy struct {
	Source string // the file that configures the proxy; empty if there is no proxy
	URL    string // may contain a password
	// Variables holds the proxy variables that /etc/environment sets for all programs. If it is
	// empty, the proxy may be meant only for the package manager or for login shells.
	Variables map[string]string
}

var (
	proxyVariable = lazyregexp.New(`(?i)^[ \t]*(?:export[ \t]+)?((?:https?|all|no)_proxy|` + clusterProxyVariable + `)=["']?([^"'\s]+)`)
	packageProxy  = lazyregexp.New(`(?im)^[ \t]*(?:Acquire::https?::Proxy[ \t]+"|proxy[ \t]*=[ \t]*)(https?://[^"\s]+)`)
)

// FindProxy looks for a proxy in /etc/environment, the login profiles, and the configuration of apt
// and dnf.
func (m Machine) FindProxy() Proxy {
	for _, pattern := range []string{
		"/etc/environment",
		"/etc/profile.d/*.sh",
		"/etc/apt/apt.conf",
		"/etc/apt/apt.conf.d/*",
		"/etc/dnf/dnf.conf",
	} {
		files, _ := filepath.Glob(m.underRoot(pattern)) // the pattern is valid
		for _, file := range files {
			p := Proxy{Source: filepath.Dir(pattern) + "/" + filepath.Base(file)}
			text, _ := m.readIfExists(p.Source) // A file that even root cannot read has no effect, so ignore the error.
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

// HasPassword reports whether any of the proxy's variables contains credentials, which jobs must
// not see.
func (p Proxy) HasPassword() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(p.Variables)), func(value string) bool { return strings.Contains(value, "@") })
}

// PassToJobs returns a worker's extra YAML settings with the proxy's variables added to pass-env,
// so that jobs get them. If the variables contain a password, it removes them from pass-env
// instead.
func (p Proxy) PassToJobs(settings string) string {
	all := parseSettings([]byte(settings))
	names := splitList(all["pass-env"])
	if p.HasPassword() {
		// The settings may pass these variables because they come from a machine whose proxy has no
		// password.
		names = slices.DeleteFunc(names, func(name string) bool { return p.Variables[name] != "" })
	} else {
		names = slices.AppendSeq(names, maps.Keys(p.Variables))
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == clusterProxyVariable })
	slices.Sort(names)
	delete(all, "pass-env")
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(all)) {
		// This cannot fail, because formatSetting has produced these settings before.
		line, _ := formatSetting(key, all[key])
		text.WriteString(line)
	}
	if len(names) > 0 {
		line, _ := yaml.Marshal(map[string][]string{"pass-env": slices.Compact(names)}) // strings cannot fail
		text.Write(line)
	}
	return text.String()
}

// FindJobProxies returns the variables with a proxy's address that the worker's jobs will get. settings are the
// extra YAML settings for a new worker.
func (m Machine) FindJobProxies(ctx context.Context, settings string) map[string]string {
	variables := m.readServiceProxies(ctx)
	if machine := m.FindProxy(); m.TakesMachineProxy(ctx) {
		maps.Copy(variables, machine.Variables)
		settings = machine.PassToJobs(settings)
	}
	if m.hasOwnConfig(WorkerConfig) {
		text, _ := m.readIfExists(WorkerConfigPath) // checkConfig reports the error
		settings = string(text)
	}
	passed := splitList(parseSettings([]byte(settings))["pass-env"])
	maps.DeleteFunc(variables, func(name, _ string) bool {
		return !slices.Contains(passed, name) || strings.EqualFold(name, "no_proxy")
	})
	return variables
}

// TakesMachineProxy reports whether set-up gives the worker the proxy that FindProxy finds. It does so only for a new
// worker, and only if the operator has not given the service variables.
func (m Machine) TakesMachineProxy(ctx context.Context) bool {
	return !m.IsWorker() && (m.HasProxyFile() || !WorkerService.HasOwnVariables(ctx))
}

// readServiceProxies returns the proxy variables that the worker's unit sets, itself or through files.
func (m Machine) readServiceProxies(ctx context.Context) map[string]string {
	// If systemctl fails, assume that the unit sets no variables.
	assignments, _ := WorkerService.readProperty(ctx, "Environment")
	files, _ := WorkerService.readProperty(ctx, "EnvironmentFiles")
	variables := parseProxyVariables([]byte(strings.Join(splitQuoted(assignments), "\n")))
	for line := range strings.Lines(files) {
		file, _, _ := strings.Cut(line, " (ignore_errors=")
		text, _ := m.readIfExists(file) // The service itself reports an unreadable file.
		maps.Copy(variables, parseProxyVariables(text))
	}
	return variables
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
		err = osfile.WriteFile(m.underRoot(proxyFile), []byte(text), 0o600, osfile.SoleWriter|osfile.Durable)
	}
	if err == nil {
		err = osfile.WriteFile(m.underRoot(proxyDropIn),
			[]byte("[Service]\nEnvironmentFile=-"+proxyFile+"\n"), 0o644, osfile.SoleWriter|osfile.Durable)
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
	text, _ := m.readIfExists(proxyFile) // Ignore the error: the service itself reports an unreadable file.
	configured, _ := m.Setting(WorkerConfig, "http-proxy")
	return cmp.Or(parseProxyVariables(text)[clusterProxyVariable], configured)
}

// HasOwnVariables reports whether the service's unit already sets proxy variables, or loads an
// environment file that might.
func (s Service) HasOwnVariables(ctx context.Context) bool {
	variables, _ := s.readProperty(ctx, "Environment") // If systemctl fails, assume that the unit sets no variables.
	files, _ := s.readProperty(ctx, "EnvironmentFiles")
	return files != "" || strings.Contains(strings.ToLower(variables), "_proxy=")
}
