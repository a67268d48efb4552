package engines

import (
	"slices"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/executor"
)

// Kind is a kind of job that a worker can run.
type Kind struct {
	Name    string   // see package jobkind
	Needs   []string // what the machine must provide, see package machine; "a or b": either is enough
	Label   string   // workers that run this kind get this label with the value "yes"; empty: none
	Section string   // help heading for the kind's flags, except the one that allows the kind

	flags func(*Engines, *pflag.FlagSet) // adds the kind's flags; setting the first of them enables the kind
	check func(*Engines) error           // validates the flags before anything is opened; nil: nothing to check
	open  func(*Engines, workerd.Env) (Executors, error)
}

// Executors maps the kinds that the worker announces to their executors; see package jobkind.
type Executors = map[string]executor.Executor

// Kinds are the kinds of job that a worker can run, in the order in which help and errors name
// their flags.
var Kinds = slices.Concat([]*Kind{
	{
		Name: "command", Needs: hostNeeds,
		flags: func(_ *Engines, f *pflag.FlagSet) {
			f.Bool("allow-command", false, "run commands on this host, as --job-user")
		},
		open: (*Engines).openCommand,
	},
}, containerKinds, []*Kind{
	{
		Name: "custom", Needs: hostNeeds,
		flags: func(x *Engines, f *pflag.FlagSet) {
			f.StringArrayVar(&x.custom, "custom", nil,
				"run your own kind of job with the program at a path, as --job-user: `KIND=PATH`; may be repeated")
		},
		check: (*Engines).checkCustom,
		open:  (*Engines).openCustom,
	},
})
