package setup

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/cli/internal/sshshell"
	"github.com/weirbuild/weir/internal/textfile"
	"github.com/weirbuild/weir/proto/mtls"
)

// replaceNodeConfig keeps the file's owner and mode, and also its time: the node need not restart for this change.
const replaceNodeConfig = `file=$(readlink -f ` + configDir + "/" + NodeConfig + `); trap 'rm -f "$file.new"' EXIT
cp -p "$file" "$file.new"; printf '%s\n' "$text" >"$file.new"; touch -r "$file" "$file.new"
sync "$file.new"; mv -f "$file.new" "$file"`

// RemoveFromJoin takes an address out of the configuration of a node, with whatever release that runs. It refuses a
// machine that is not this node of the cluster with these CAs. peers are the addresses of the node's remaining peers.
func (r *Remote) RemoveFromJoin(ours []mtls.Pin, node, address string, peers []string) error {
	id, err := r.ReadIdentity(ours)
	if err != nil {
		return err
	}
	if id.Node != node {
		return fmt.Errorf("it is not node %s", node)
	}
	text, err := r.readFile(configDir + "/" + NodeConfig)
	if err != nil {
		return err
	}
	changed, err := removeFromJoin(text, address, peers)
	if err != nil || changed == text {
		return err
	}
	_, err = r.shell.Run("text=" + sshshell.Quote(strings.TrimSuffix(changed, "\n")) + "\n" + replaceNodeConfig)
	return err
}

// removeFromJoin rewrites only the lines of join, as the operator may have edited the rest. A node that would be left
// without addresses gets those of its peers, and one without peers gets the settings of a cluster's only node.
func removeFromJoin(text, address string, peers []string) (string, error) {
	join := parseSettings([]byte(text))["join"]
	addresses, lastLine := strings.Split(join.Value, ","), join.Line
	if join.Kind == yaml.SequenceNode {
		addresses = nil
		for _, item := range join.Content {
			addresses, lastLine = append(addresses, item.Value), item.Line
		}
	}
	if !slices.Contains(addresses, address) {
		return text, nil
	}
	addresses = slices.DeleteFunc(addresses, func(a string) bool { return a == address })
	if len(addresses) == 0 {
		addresses = peers
	}
	lines := strings.SplitAfter(text, "\n")
	first := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "join:") })
	if first >= 0 && first < lastLine && lastLine <= len(lines) {
		lines = slices.Replace(lines, first, lastLine, formatJoin(addresses))
	}
	if len(addresses) == 0 && first >= 0 {
		lines[first] = "bootstrap-expect: 1\n"
		lines = slices.DeleteFunc(lines, func(line string) bool {
			return strings.HasPrefix(line, "bootstrap-expect:") && line != "bootstrap-expect: 1\n"
		})
	}
	changed := strings.Join(lines, "")
	if changed == text || !differsOnlyInJoin(text, changed) {
		return "", fmt.Errorf("weir cannot edit join as it is written in %s/%s", configDir, NodeConfig)
	}
	return changed, nil
}

func differsOnlyInJoin(a, b string) bool {
	var settings [2]map[string]any
	for i, text := range []string{a, b} {
		if yaml.Unmarshal([]byte(textfile.String([]byte(text))), &settings[i]) != nil {
			return false
		}
		delete(settings[i], "join")
		delete(settings[i], "bootstrap-expect")
	}
	return reflect.DeepEqual(settings[0], settings[1])
}

func formatJoin(addresses []string) (text string) {
	if len(addresses) > 0 {
		text = "join:\n"
	}
	for _, address := range addresses {
		text += fmt.Sprintf("  - %q\n", address)
	}
	return text
}
