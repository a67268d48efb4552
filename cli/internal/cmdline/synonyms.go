package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
)

// synonymousVerbs lists groups of verbs that are interchangeable as the subcommand of any command.
var synonymousVerbs = [][]string{
	{"list", "ls"},
	{"create", "add", "new"},
	{"delete", "remove", "forget", "rm"},
	{"show", "get", "inspect", "describe", "info", "view"},
	{"cancel", "stop", "kill", "abort"},
	{"rerun", "retry"},
	{"unpause", "resume"},
}

// SynonymousCommands maps commands that users are likely to guess to the real commands. The help
// does not list these synonyms.
var SynonymousCommands = map[string]string{
	"version": "--version", "log": "logs", "list": "jobs", "ls": "jobs", "ps": "jobs",
	"show": "job show", "explain": "job explain", "wait": "job wait", "cancel": "job cancel", "rerun": "job rerun",
	"retry": "job rerun", "artifacts": "job artifacts", "download": "job download", "drain": "worker drain",
	"job list": "jobs", "job ls": "jobs", "jobs list": "jobs", "jobs ls": "jobs",
	"job logs": "logs", "job log": "logs", "job submit": "submit", "job run": "run", "job status": "job show",
	"capability": "cap", "cap delete": "cap revoke", "cap remove": "cap revoke", "cap rm": "cap revoke",
	"node": "raft", "snapshot create": "snapshot save",
}

// pluralCommands maps a plural to its command. The plural alone means the list subcommand ("weir
// workers" is "weir worker list"). With more words it stands for the singular.
var pluralCommands = map[string]string{
	"workers": "worker", "pools": "pool", "clients": "client", "caps": "cap", "capabilities": "cap", "caches": "cache", "nodes": "raft",
}

// ResolveSynonyms replaces synonyms in a command line with the real commands. For an unknown
// command it returns an error with suggestions. That error comes before any errors about flags,
// which would only be its consequence.
func ResolveSynonyms(root *cobra.Command, args []string) ([]string, error) {
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		return args, nil
	}
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd(args...)
	root.InitDefaultVersionFlag()
	for {
		c, rest, err := root.Find(args)
		// Check this first, so that a flag's value is not mistaken for a command.
		if err := checkMissingValues(c, rest); err != nil {
			return nil, err
		}
		at := findFirstArgument(c, rest)
		if err != nil || at < 0 {
			return args, nil
		}
		word := rest[at]
		rest = slices.Delete(slices.Clone(rest), at, at+1)
		meant := findSynonym(c, word, findFirstArgument(c, rest) >= 0)
		switch {
		case meant != "":
			args = slices.Concat(strings.Fields(meant), rest)
		case c.HasSubCommands() && findSubcommand(c, word) == nil && c.ValidateArgs([]string{word}) != nil:
			return nil, unknownCommandError(c, word)
		default:
			return args, nil
		}
	}
}

// findSynonym returns the real command (without "weir") that word stands for as a subcommand of c,
// or "" if word is not a synonym.
func findSynonym(c *cobra.Command, word string, hasMoreWords bool) string {
	path := commandWords(c)
	if meant, ok := SynonymousCommands[strings.TrimSpace(path+" "+word)]; ok {
		return meant
	}
	if singular, ok := pluralCommands[word]; ok && path == "" {
		if hasMoreWords {
			return singular
		}
		return singular + " list"
	}
	if path == "job" || path == "jobs" {
		if _, err := jobview.ParseID(word); err == nil {
			return "job show " + word
		}
	}
	if job := findSubcommand(c.Root(), "job"); path == "jobs" {
		if findSubcommand(job, word) != nil {
			return "job " + word
		}
		return findSynonym(job, word, hasMoreWords)
	}
	for _, verbs := range synonymousVerbs {
		for _, verb := range verbs {
			if verb != word && slices.Contains(verbs, word) && findSubcommand(c, verb) != nil {
				return path + " " + verb
			}
		}
	}
	return ""
}

// commandWords is a command's path without "weir".
func commandWords(c *cobra.Command) string {
	return strings.Join(strings.Fields(c.CommandPath())[1:], " ")
}

func findSubcommand(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name {
			return sub
		}
	}
	return nil
}

// findFirstArgument returns the index of the first word that is neither a flag nor its value, or
// -1. Like cobra, it assumes that an unknown flag has a value.
func findFirstArgument(c *cobra.Command, args []string) int {
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		name, isLong := strings.CutPrefix(args[i], "--")
		switch {
		case !strings.HasPrefix(args[i], "-"):
			return i
		case strings.Contains(name, "="), name == "help", name == "-h":
		case isLong:
			if f := c.Flag(name); f == nil || f.NoOptDefVal == "" {
				i++
			}
		case len(name) == 2:
			if f := c.Flags().ShorthandLookup(name[1:]); f == nil || f.NoOptDefVal == "" {
				i++
			}
		}
	}
	return -1
}
