package setup

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/workerd/logins"
)

// clientListKeys are the settings that list the clients to which a worker lends its user's logins. '*' names all clients.
var clientListKeys = []string{"git-credentials-for", "registry-logins-for"}

// findListsForAll returns the keys that have '*' in a worker's settings.
func findListsForAll(text string) []string {
	settings := parseSettings([]byte(text))
	return slices.DeleteFunc(slices.Clone(clientListKeys), func(key string) bool {
		return !slices.Contains(splitList(settings[key]), logins.All)
	})
}

// DropListsForAll returns copied settings without the lists that have '*', and the keys of those lists.
func DropListsForAll(settings string) (rest string, dropped []string, err error) {
	dropped = findListsForAll(settings)
	rest, err = deleteSettings(settings, dropped...)
	return rest, dropped, err
}

// deleteSettings removes the lines of some keys from a configuration, and leaves all other lines as they are.
func deleteSettings(text string, keys ...string) (string, error) {
	for _, key := range keys {
		value, isSet := parseSettings([]byte(text))[key]
		if !isSet {
			continue
		}
		lines := strings.SplitAfter(text, "\n")
		first := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, key+":") })
		if last := findLastLine(value); first >= 0 && first < last && last <= len(lines) {
			lines = slices.Delete(lines, first, last)
		}
		changed := strings.Join(lines, "")
		if changed == text || !differsOnlyIn(text, changed, key) {
			return "", fmt.Errorf("%s is written in a way that weir cannot edit", key)
		}
		text = changed
	}
	return text, nil
}

// findLastLine returns the number of the line on which a scalar, or the last item of a list, begins.
func findLastLine(value yaml.Node) int {
	if len(value.Content) > 0 {
		return value.Content[len(value.Content)-1].Line
	}
	return value.Line
}
