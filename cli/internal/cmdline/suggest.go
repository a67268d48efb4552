package cmdline

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/text/typo"
)

const MaxSuggestions = 3

// unknownCommandError is the error for a word that is not a subcommand of c.
func unknownCommandError(c *cobra.Command, word string) error {
	var meant []string
	for _, words := range suggestCommands(c, word) {
		meant = append(meant, "`weir "+words+"`")
	}
	return cmdenv.UsageError("unknown command %q for %q; %s", word, c.CommandPath(), adviseOnMistake(c, meant))
}

// suggestCommands returns the subcommands of c whose names resemble word. If there are none, it
// returns the commands anywhere in the tree that are named word.
func suggestCommands(c *cobra.Command, word string) (meant []string) {
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() || sub.Name() == "help" {
			names = append(names, sub.Name())
		}
	}
	prefix := strings.TrimLeft(commandWords(c)+" ", " ")
	synonyms := slices.Concat(slices.Concat(synonymousVerbs...), slices.Sorted(maps.Keys(pluralCommands)))
	for _, words := range slices.Sorted(maps.Keys(SynonymousCommands)) {
		if name, ok := strings.CutPrefix(words, prefix); ok && !strings.Contains(name, " ") {
			synonyms = append(synonyms, name)
		}
	}
	names = append(names, slices.DeleteFunc(synonyms, func(name string) bool { return findSynonym(c, name, false) == "" })...)
	for _, name := range FindSimilar(word, names) {
		if findSubcommand(c, name) != nil {
			name = prefix + name
		} else {
			name = findSynonym(c, name, false)
		}
		if !slices.Contains(meant, name) {
			meant = append(meant, name)
		}
	}
	if len(meant) > 0 {
		return meant
	}
	VisitCommands(c.Root(), func(other *cobra.Command) {
		if other.Name() == word && other.IsAvailableCommand() && other.HasParent() {
			meant = append(meant, commandWords(other))
		}
	})
	return meant
}

// VisitCommands calls visit with a command and with all commands below it.
func VisitCommands(c *cobra.Command, visit func(*cobra.Command)) {
	visit(c)
	for _, sub := range c.Commands() {
		VisitCommands(sub, visit)
	}
}

// foreignFlags maps flag names that users know from other programs to weir's flags.
var foreignFlags = map[string]string{
	"branch": "ref", "title": "name", "url": "link", "status": "state", "json": "output", "format": "output", "sha": "commit",
	"grep": "search", "filter": "search", "max": "limit", "count": "limit", "capability": "connect", "cap": "connect",
	"queue": "pool", "workdir": "dir", "watch": "follow", "message": "reason",
}

// FlagError is the error for a flag that cannot be parsed.
func FlagError(c *cobra.Command, err error) error {
	var meant []string
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		typed := unknown.GetSpecifiedName()
		if group := unknown.GetSpecifiedShortnames(); group != "" { // the user typed one dash for two, as in -pool
			typed, _, _ = strings.Cut(group, "=")
		}
		for _, name := range suggestFlags(c, typed) {
			meant = append(meant, "--"+name)
		}
	}
	return cmdenv.UsageError("%w; %s", err, adviseOnMistake(c, meant))
}

func suggestFlags(c *cobra.Command, typed string) []string {
	if ours := foreignFlags[typed]; ours != "" && c.Flag(ours) != nil {
		return []string{ours}
	}
	var names []string
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return FindSimilar(typed, names)
}

func adviseOnMistake(c *cobra.Command, meant []string) string {
	if len(meant) == 0 {
		return fmt.Sprintf("see `%s --help`", c.CommandPath())
	}
	return fmt.Sprintf("see `%s --help`\nDid you mean %s?", c.CommandPath(), strings.Join(meant[:min(len(meant), MaxSuggestions)], " or "))
}

// FindSimilar returns the names with the smallest edit distance to word. If none is close enough,
// it returns the names that contain word or are a prefix of it.
func FindSimilar(word string, names []string) (similar []string) {
	word = strings.ToLower(word)
	fewest := min(len(word)/3, 2)
	for _, name := range names {
		switch n := typo.CountEdits(word, name); {
		case n < fewest:
			fewest = n
			similar = []string{name}
		case n == fewest:
			similar = append(similar, name)
		}
	}
	if len(similar) > 0 {
		return similar
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		isPartOfName := strings.HasPrefix(name, word) || (len(word) >= 3 && strings.Contains(name, word))
		beginsWithName := len(name) >= 3 && strings.HasPrefix(word, name)
		isSimilar := isPartOfName || beginsWithName
		return word == "" || !isSimilar
	})
}
