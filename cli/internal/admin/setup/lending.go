package setup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/workerd/logins"
)

// Two settings of a worker list the clients to which it lends its user's logins. Without a list, 0.12.0 and older
// lend them to all clients, and later releases to none. Only the later releases accept '*' for all clients.

// The keys of the two lists.
const (
	GitClientsKey      = "git-credentials-for"
	RegistryClientsKey = "registry-logins-for"
)

var clientListKeys = []string{GitClientsKey, RegistryClientsKey}

// Lending says how an upgrade changes a worker's lists of clients.
type Lending struct {
	// Lost names the logins that the worker lends now, and would no longer lend, by the key of their list.
	Lost map[string]string
	// Answers has the lists to write once the new weir is installed, by key. The caller fills it with Answer.
	Answers map[string]logins.Clients
	// Refused has the keys whose '*' the new weir would refuse. They are deleted before it is installed.
	Refused []string

	file, text string // the worker's configuration; file is empty if the unit names none
}

// ChangesConfig reports whether the upgrade edits the worker's configuration.
func (l Lending) ChangesConfig() bool { return len(l.Answers)+len(l.Refused) > 0 }

// Answer notes who may use the logins that the worker would lose. It returns an error if the list could not be
// written. For no client, nothing is written, since even an empty list would make the worker fetch and build
// everything again.
func (l *Lending) Answer(key string, clients logins.Clients) error {
	if l.Lost[key] == "" || len(clients) == 0 {
		return nil
	}
	err := errors.New("its unit has no --config with an absolute path")
	if l.file != "" {
		_, err = addSetting(l.text, key, formatClientList(key, clients))
	}
	if err != nil {
		return fmt.Errorf("weir cannot give the worker %s, because %w: lend to no client, and set it yourself after the upgrade", key, err)
	}
	if l.Answers == nil {
		l.Answers = map[string]logins.Clients{}
	}
	l.Answers[key] = clients
	return nil
}

// ListChanges describes the edits of the configuration.
func (l Lending) ListChanges() (changes []string) {
	for _, key := range l.Refused {
		changes = append(changes, "delete `"+formatClientList(key, logins.Clients{logins.All})+"`")
	}
	for _, key := range slices.Sorted(maps.Keys(l.Answers)) {
		changes = append(changes, "add `"+formatClientList(key, l.Answers[key])+"`")
	}
	return changes
}

func formatClientList(key string, clients logins.Clients) string {
	return fmt.Sprintf("%s: '%s'", key, strings.Join(clients, ","))
}

// FormatLostLogins returns what weir setup logins prints: for each list that the worker lacks, the line that lends
// its logins to all clients, with those logins in a comment.
func FormatLostLogins(found logins.Found) (text string) {
	byKey := map[string][]string{GitClientsKey: found.Git, RegistryClientsKey: found.Registries}
	for _, key := range clientListKeys {
		if names := byKey[key]; len(names) > 0 {
			text += formatClientList(key, logins.Clients{logins.All}) + " # " + strings.Join(names, ", ") + "\n"
		}
	}
	return text
}

func parseLostLogins(output string) map[string]string {
	lost := map[string]string{}
	for line := range strings.Lines(output) {
		key, rest, _ := strings.Cut(line, ":")
		if _, names, ok := strings.Cut(rest, " # "); ok && slices.Contains(clientListKeys, key) {
			lost[key] = strings.TrimSpace(names)
		}
	}
	return lost
}

// lendsOnlyToNamed reports whether a weir on the machine is later than 0.12.0. A version such as "dev" would not
// tell, so it asks for a flag that came with the new meaning of the lists. The package's script does the same.
func (r *Remote) lendsOnlyToNamed(program string) (bool, error) {
	return r.runCondition(program + " setup logins --pid 0 --help")
}

// PreparedAcceptsAllClients reports whether the weir that Prepare has chosen accepts '*' in a list of clients.
func (r *Remote) PreparedAcceptsAllClients() (bool, error) { return r.lendsOnlyToNamed(r.program) }

// PlanLending finds out what the weir that StageUpgrade has copied would do to the worker's logins. p is the
// worker's process.
func (r *Remote) PlanLending(p Process) (l Lending, warning string, err error) {
	unit, err := r.readUnitSettings(WorkerService, p)
	if err != nil {
		return l, "", err
	}
	if l.file = unit.findConfigFile(); l.file != "" {
		if l.text, err = r.readFile(l.file); err != nil {
			return l, "", err
		}
	}
	isStagedLater, err := r.lendsOnlyToNamed("./weir")
	if err != nil {
		return l, "", err
	}
	if !isStagedLater {
		l.Refused = findListsForAll(l.text)
		if _, err := deleteSettings(l.text, l.Refused...); err != nil {
			return l, "", fmt.Errorf("the new weir refuses '*', and %w: delete it from %s", err, l.file)
		}
		return l, "", nil
	}
	current := p.Program
	if p.PID != 0 {
		current = fmt.Sprintf("/proc/%d/exe", p.PID) // the installed weir may be the new one already
	}
	if isCurrentLater, err := r.lendsOnlyToNamed(current); err != nil || isCurrentLater {
		return l, "", err
	}
	output, hasSucceeded, err := r.runAsService(unit, stagedForService+" setup logins --")
	if err != nil || !hasSucceeded {
		return l, fmt.Sprintf("weir cannot tell whether the worker has logins, which it will lend only to the clients in %s and %s: %v",
			GitClientsKey, RegistryClientsKey, cmp.Or(err, errors.New(output))), nil
	}
	l.Lost = parseLostLogins(output)
	return l, "", nil
}

// findConfigFile returns the absolute path that the unit gives with --config, or "".
func (u unitSettings) findConfigFile() (file string) {
	for i, argument := range u.arguments {
		if value, ok := strings.CutPrefix(argument, "--config="); ok {
			file = value
		} else if argument == "--config" && i+1 < len(u.arguments) {
			file = u.arguments[i+1]
		}
	}
	if !path.IsAbs(file) {
		return ""
	}
	return file
}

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

// deleteRefusedLists deletes the lists that the new weir would refuse.
func (r *Remote) deleteRefusedLists(l Lending) error {
	if len(l.Refused) == 0 {
		return nil
	}
	return r.editFile(l.file, func(text string) (string, error) { return deleteSettings(text, l.Refused...) })
}

// writeAnswers adds the lists that the operator has chosen.
func (r *Remote) writeAnswers(l Lending) error {
	if len(l.Answers) == 0 {
		return nil
	}
	return r.editFile(l.file, func(text string) (_ string, err error) {
		for _, key := range slices.Sorted(maps.Keys(l.Answers)) {
			if text, err = addSetting(text, key, formatClientList(key, l.Answers[key])); err != nil {
				return "", err
			}
		}
		return text, nil
	})
}

func (r *Remote) editFile(file string, edit func(text string) (string, error)) error {
	text, err := r.readFile(file)
	if err != nil {
		return err
	}
	if text, err = edit(text + "\n"); err != nil { // readFile drops the last line's end
		return fmt.Errorf("edit %s: %w", file, err)
	}
	return r.replaceFile(file, text)
}

// addSetting appends the line of a setting to a configuration. It replaces the key if that is there without a value.
func addSetting(text, key, line string) (string, error) {
	rest, err := deleteSettings(text, key)
	if err != nil {
		return "", err
	}
	changed := strings.TrimSuffix(rest, "\n") + "\n" + line + "\n"
	if _, isSet := parseSettings([]byte(changed))[key]; !isSet || !differsOnlyIn(text, changed, key) {
		return "", errors.New("the configuration does not take another line at its end")
	}
	return changed, nil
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
