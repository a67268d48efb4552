package cli

import (
	"encoding/json"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
)

const schemaHelp = `Print the JSON Schema for the -o json=v2 output of a command, or of all commands.

  - States and kinds are the words of the text output: "state": "queued",
    "running", "succeeded", "worker lost".
  - Durations are in milliseconds, and their names end in _ms: "time_limit_ms".
  - Times are RFC 3339 in UTC: "submitted_at": "2026-03-01T09:30:00.250Z".
    In jq, this gives seconds since 1970:
    .submitted_at | sub("[.][0-9]+"; "") | fromdate
  - Lists, counts and booleans are always present, even if empty, 0 or false.
    Other fields are missing if they are not set: a running job has no
    "settled_at".
  - A command that lists things prints one object with a list, such as .jobs[].
    weir events and weir audit print one object a line.
  - Errors are text on standard error. The exit code says what kind of error.

Later versions may add fields and words, but will not change existing ones. -o json prints an older form, which stays as it is.`

func newSchema(e *cmdenv.Env) *cobra.Command {
	return &cobra.Command{
		Use: "schema [COMMAND]", Short: "Print the JSON Schema for -o json=v2", Long: schemaHelp,
		Example: "  weir schema job show\n  weir jobs -o json=v2 | jq '.jobs[] | select(.state == \"running\") | .id'",
		RunE: func(_ *cobra.Command, args []string) error {
			s, err := buildSchema(e, strings.Join(args, " "))
			if err != nil {
				return err
			}
			enc := json.NewEncoder(e.Stdout)
			enc.SetIndent("", "  ")
			enc.SetEscapeHTML(false)
			return enc.Encode(s)
		},
	}
}

// buildSchema returns the JSON Schema for the output of the named command, or of all commands if
// name is "".
func buildSchema(e *cmdenv.Env, name string) (*jsonschema.Schema, error) {
	s := &jsonschema.Schema{Schema: "https://json-schema.org/draft/2020-12/schema", Defs: map[string]*jsonschema.Schema{}}
	var names []string
	for _, a := range e.JSONOutputs {
		path := strings.TrimPrefix(a.Command.CommandPath(), "weir ")
		names = append(names, path)
		if name != "" && name != path {
			continue
		}
		if len(a.Messages) == 0 {
			figures, err := figuresSchema()
			if err != nil {
				return nil, err
			}
			figures.Title = "weir " + path
			figures.Types = nil
			figures.Type = "array"
			s.AnyOf = append(s.AnyOf, figures)
		}
		for _, m := range a.Messages {
			of := ui.Schema(m, s.Defs)
			of.Title = "weir " + path
			s.AnyOf = append(s.AnyOf, of)
		}
	}
	if len(s.AnyOf) == 0 {
		return nil, cmdenv.UsageError("no command %q prints JSON; use one of: %s", name, strings.Join(names, ", "))
	}
	return s, nil
}
