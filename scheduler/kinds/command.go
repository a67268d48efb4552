package kinds

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

// command jobs run a command on the worker's machine.
var command = Kind{
	Name:    "command",
	Limited: true,
	Flags: func(*pflag.FlagSet) func(*Submission) error {
		return func(s *Submission) error {
			if s.Network != hostNetwork { // leave the default unset, so that every release understands the spec
				s.Command.Network = s.Network
			}
			s.Spec.Kind = &pb.JobSpec_Command{Command: s.Command}
			return checkHostNetwork(s.Network)
		}
	},
	Command: (*pb.JobSpec).GetCommand,
	Check: func(s *pb.JobSpec) error {
		return cmp.Or(checkCommand(s.GetCommand()), checkHostNetwork(s.GetCommand().GetNetwork()))
	},
	Show: func(s *pb.JobSpec) []Row { return showNetwork(s.GetCommand().GetNetwork(), nil) },
}

// Limits of commands.
const (
	MaxArgs     = 1024
	MaxArgBytes = 128 << 10 // all arguments together
	MaxEnv      = 256
	MaxEnvBytes = 64 << 10 // all names and values together
	MaxDir      = 1024
)

func checkCommand(c *pb.CommandJob) error {
	argv := c.GetArgv()
	if len(argv) == 0 || argv[0] == "" {
		return errors.New("the job has no command: give one after --")
	}
	return cmp.Or(checkArguments(argv), checkEnv(c.GetEnv()), checkDir(c.GetDir()))
}

func checkCIRun(s *pb.JobSpec) error {
	if s.CiRun != nil && s.GetCommand() == nil && s.GetSandbox() == nil {
		return errors.New("JobSpec.ci_run is only for a command on the host or in a container")
	}
	return checkEnv(s.CiRun.GetVariables())
}

// CheckSecretEnv checks the names of a job's secret variables.
func CheckSecretEnv(s *pb.JobSpec) error {
	command := cmp.Or(s.GetCommand(), s.GetSandbox().GetCommand())
	if len(s.SecretEnv) > 0 && command == nil {
		return errors.New("--secret-env is only for a command on the host or in a container: use --secret")
	}
	var variables []*pb.EnvVar
	isSecret := map[string]bool{}
	for _, name := range s.SecretEnv {
		isSecret[name] = true
		variables = append(variables, &pb.EnvVar{Name: name})
	}
	if err := checkEnv(variables); err != nil {
		return fmt.Errorf("--secret-env: %w", err)
	}
	for _, v := range command.GetEnv() {
		if isSecret[v.GetName()] {
			return fmt.Errorf("both --env and --secret-env set the variable %s: remove one of them", v.Name)
		}
	}
	return nil
}

func checkArguments(argv []string) error {
	if len(argv) > MaxArgs {
		return fmt.Errorf("the command has %d arguments, at most %d are allowed", len(argv), MaxArgs)
	}
	size := 0
	for i, a := range argv {
		if strings.ContainsRune(a, 0) {
			return fmt.Errorf("argument %d of the command contains a zero byte", i)
		}
		size += len(a) + 1
	}
	if size > MaxArgBytes {
		return fmt.Errorf("the command's arguments are %d bytes, at most %d are allowed: "+
			"put long ones in a file of the repository", size, MaxArgBytes)
	}
	return nil
}

var envName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]{0,127}$`)

// reservedEnv is the prefix of names that only the worker sets.
const reservedEnv = "WEIR_"

func checkEnv(env []*pb.EnvVar) error {
	for _, e := range env {
		if !envName.MatchString(e.GetName()) {
			return fmt.Errorf("environment variable %s: a name is 1 to 128 letters, "+
				"digits and '_', and does not begin with a digit", Quote(e.GetName()))
		}
		if strings.HasPrefix(e.GetName(), reservedEnv) {
			return fmt.Errorf("environment variable %s: names that begin with %s are reserved for the worker", Quote(e.Name), reservedEnv)
		}
	}
	return checkVariables("environment variable", env)
}

// checkVariables checks a list of variables for duplicates, zero bytes and size. The caller has
// checked their names. what names the kind of variable in errors.
func checkVariables(what string, list []*pb.EnvVar) error {
	if len(list) > MaxEnv {
		return fmt.Errorf("the job has %d %ss, at most %d are allowed", len(list), what, MaxEnv)
	}
	size := 0
	seen := make(map[string]bool, len(list))
	for _, e := range list {
		switch {
		case seen[e.Name]:
			return fmt.Errorf("%s %s is set twice", what, nameOf(e))
		case strings.ContainsRune(e.Value, 0):
			return fmt.Errorf("the value of %s %s contains a zero byte", what, nameOf(e))
		}
		seen[e.Name] = true
		size += len(e.Name) + len(e.Value) + 2
	}
	if size > MaxEnvBytes {
		return fmt.Errorf("the job's %ss are %d bytes, at most %d are allowed", what, size, MaxEnvBytes)
	}
	return nil
}

// nameOf returns a variable's name for a message, quoted if it is unusual.
func nameOf(e *pb.EnvVar) string {
	if envName.MatchString(e.Name) {
		return e.Name
	}
	return Quote(e.Name)
}

func checkDir(dir string) error {
	switch {
	case dir == "":
		return nil
	case len(dir) > MaxDir:
		return fmt.Errorf("the working directory's name is %d bytes, at most %d are allowed", len(dir), MaxDir)
	case escapesDir(dir):
		return fmt.Errorf("working directory %s: give it relative to the checkout, without '..'", Quote(dir))
	}
	return nil
}

// escapesDir reports whether a path may lead out of the directory that it starts in.
func escapesDir(name string) bool {
	return path.IsAbs(name) || strings.ContainsRune(name, 0) || slices.Contains(strings.Split(name, "/"), "..")
}
