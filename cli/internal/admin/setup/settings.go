package setup

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// addedSettingsHeading separates the standard part of a generated configuration from the extra
// settings that weir setup has added for this machine.
const addedSettingsHeading = "\n# Taken from another machine of the cluster, or from this machine's proxy:\n"

// appendSettings returns a configuration's text with extra settings appended below
// addedSettingsHeading.
func appendSettings(text, settings string) string {
	if settings == "" {
		return text
	}
	return text + addedSettingsHeading + settings
}

// readAddedSettings returns what appendSettings has added to the machine's configuration.
func (m Machine) readAddedSettings(name string) string {
	text, _ := m.readIfExists(configDir + "/" + name) // checkConfig reports the error
	_, settings, _ := strings.Cut(string(text), addedSettingsHeading)
	return settings
}

// sharedKeys are the settings that a new machine copies from an existing one, because they apply to
// a whole cluster or pool. They name no file or program, and do not depend on a machine's size.
var sharedKeys = map[string][]string{
	NodeConfig: {"snapshot-entries", "log-store", "log-budget", "files-budget", "files-bucket", "s3-endpoint", "s3-addressing", "s3-role",
		"gossip", "log-level"},
	WorkerConfig: {"pass-env", "job-paths", "git-credentials-for", "registry-logins-for", "allow-push", "registry-mirror", "allow-redirect-to",
		"isolate-except", "nested-namespaces", "host-network", "private-network-deny",
		"service-timeout", "step-pids", "log-limit", "grace", "platform",
		"min-free", "spool-limit", "git-cache-limit", "cache-limit",
		"obuilder-min-free", "obuilder-results", "drain-wait", "health-check", "log-level"},
}

// ownKeys are the settings that weir setup chooses separately for each machine. They are never
// copied.
var ownKeys = map[string][]string{
	NodeConfig: {"name", "advertise", "listen", "zone", "bootstrap-expect", "join", "profile", "tls-dir", "data-dir", "log-json"},
	WorkerConfig: {
		"connect",
		"name",
		"pool",
		"slots",
		"extra-slots",
		"allow-sandbox",
		"allow-obuilder",
		"teams",
		"state-dir",
		"work-dir",
		"log-json",
	},
}

// usualSettings are the settings, with their values, that weir setup gives every worker.
var usualSettings = map[string]string{"allow-command": "true", "isolate": "true", "job-user": BuildAccount}

// Inheritance holds the settings that a new machine copies from the configuration of an existing
// machine.
type Inheritance struct {
	Settings string   // the copied settings, as YAML
	Skipped  []string // keys that the operator has set, but that may not suit another machine
	Profile  string   // only for a node
	Teams    bool     // only for a worker
}

// ReadInheritance returns the settings that a new machine should copy from this machine. name is
// NodeConfig or WorkerConfig.
func (r *Remote) ReadInheritance(name string) (Inheritance, error) {
	text, err := r.readFile(configDir + "/" + name)
	return selectInheritance(name, text), err
}

func selectInheritance(name, text string) Inheritance {
	all := parseSettings([]byte(text + "\n"))
	found := Inheritance{Profile: all["profile"].Value, Teams: all["teams"].Value == "true"}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		line, hasText := formatSetting(key, all[key])
		mayHavePassword := strings.Contains(line, "@")
		switch {
		case slices.Contains(ownKeys[name], key), usualSettings[key] != "" && usualSettings[key] == all[key].Value:
		case hasText && !mayHavePassword && slices.Contains(sharedKeys[name], key):
			found.Settings += line
		default:
			found.Skipped = append(found.Skipped, key)
		}
	}
	return found
}

// formatSetting returns one setting as YAML. It drops the surrounding comments, which may be about
// other settings.
func formatSetting(key string, value yaml.Node) (line string, ok bool) {
	value.HeadComment, value.LineComment, value.FootComment = "", "", ""
	text, err := yaml.Marshal(map[string]*yaml.Node{key: &value})
	return string(text), err == nil && value.Kind != yaml.AliasNode
}

// ListSettingKeys returns the keys of settings in YAML, for a message.
func ListSettingKeys(settings string) string {
	return strings.Join(slices.Sorted(maps.Keys(parseSettings([]byte(settings)))), ", ")
}
