package setup

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/proto/mtls"
)

// replaceNodeConfig is a script that replaces node.yaml. It keeps the file's owner and mode. It
// also keeps the modification time, so that the node does not appear to need a restart.
const replaceNodeConfig = `file=$(readlink -f ` + configDir + "/" + NodeConfig + `); trap 'rm -f "$file.new"' EXIT
cp -p "$file" "$file.new"; printf '%s\n' "$text" >"$file.new"; touch -r "$file" "$file.new"
sync "$file.new"; mv -f "$file.new" "$file"`

// RemoveFromJoin deletes address from the join setting of a node, whichever release the node runs.
// It returns an error unless the machine is the named node of the cluster with the CAs in ours.
// peers are the addresses of the node's remaining peers.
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
	_, err = r.shell.Run("text=" + shellquote.Word(strings.TrimSuffix(changed, "\n")) + "\n" + replaceNodeConfig)
	return err
}

// removeFromJoin returns the configuration text with address deleted from join. It rewrites only
// the lines of join, because the operator may have edited the rest. If the list has one address on
// each line, only that line is deleted. If the list would become empty, it is filled with peers. If
// there are no peers either, join is replaced by "bootstrap-expect: 1".
func removeFromJoin(text, address string, peers []string) (string, error) {
	join := parseSettings([]byte(text))["join"]
	items := []*yaml.Node{&join}
	if join.Kind == yaml.SequenceNode {
		items = join.Content
	}
	var addresses []string
	for _, item := range items {
		addresses = append(addresses, strings.Fields(strings.ReplaceAll(item.Value, ",", " "))...)
	}
	if !slices.Contains(addresses, address) {
		return text, nil
	}
	addresses = slices.DeleteFunc(addresses, func(a string) bool { return a == address })
	lines := strings.SplitAfter(text, "\n")
	own := slices.IndexFunc(items, func(item *yaml.Node) bool { return item.Value == address })
	hasOneAddressPerLine := join.Style != yaml.FlowStyle && len(items) > 1 && len(addresses) == len(items)-1
	if own >= 0 && hasOneAddressPerLine && items[own].Line <= len(lines) {
		return checkJoinEdit(text, slices.Delete(lines, items[own].Line-1, items[own].Line))
	}
	if len(addresses) == 0 {
		addresses = peers
	}
	first := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "join:") })
	lastLine := items[len(items)-1].Line
	if first >= 0 && first < lastLine && lastLine <= len(lines) {
		lines = slices.Replace(lines, first, lastLine, formatJoin(addresses), extractComments(lines[first:lastLine]))
	}
	if len(addresses) == 0 && first >= 0 {
		lines[first] = "bootstrap-expect: 1\n"
		lines = slices.DeleteFunc(lines, func(line string) bool {
			return strings.HasPrefix(line, "bootstrap-expect:") && line != "bootstrap-expect: 1\n"
		})
	}
	return checkJoinEdit(text, lines)
}

// extractComments returns the YAML comments in the given lines, each on a line of its own.
func extractComments(lines []string) (comments string) {
	for _, line := range lines {
		if _, comment, ok := strings.Cut(line, "#"); ok {
			comments += "#" + comment
		}
	}
	return comments
}

// checkJoinEdit returns the edited lines as a text, unless the edit has failed or has changed another setting.
func checkJoinEdit(text string, lines []string) (string, error) {
	changed := strings.Join(lines, "")
	if changed == text || !differsOnlyIn(text, changed, "join", "bootstrap-expect") {
		return "", fmt.Errorf("weir cannot edit join as it is written in %s/%s", configDir, NodeConfig)
	}
	return changed, nil
}

// differsOnlyIn reports whether two valid configurations agree in all but the given keys.
func differsOnlyIn(a, b string, keys ...string) bool {
	settings := [2]map[string]any{{}, {}}
	for i, text := range []string{a, b} {
		if yaml.Unmarshal([]byte(textfile.String([]byte(text))), &settings[i]) != nil {
			return false
		}
		for _, key := range keys {
			delete(settings[i], key)
		}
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
