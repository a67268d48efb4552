package kinds

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/platform"
)

// Submission is a job whose spec is being built from the command line.
type Submission struct {
	Spec     *pb.JobSpec    // the spec to fill in
	Command  *pb.CommandJob // for kinds that run a command
	Dir      string         // for kinds that take --dir without a command
	Network  string         // for kinds that run a command; empty: the kind's default
	Stdin    io.Reader
	Secrets  []string // ids of the secrets that the job uses; nil: any
	Warnings []string // about flags that have no effect

	platforms []string
}

// setContainerPlatform puts --platform into the spec of a container or an OBuilder job.
func (s *Submission) setContainerPlatform() error {
	first, more := splitFirst(s.platforms)
	if len(more) > 0 {
		return errors.New("only a Dockerfile takes several platforms: submit one job for each --platform")
	}
	name, err := platform.Parse(first)
	s.Spec.Platform = string(name)
	return err
}

// Options are the flags of all kinds of job, such as a command, a container or a Dockerfile. The flags that
// the user gives choose one kind. Describe lets that kind fill in the spec, and refuses the flags that have
// no effect with it.
type Options struct {
	own      map[*Kind]*pflag.FlagSet          // the flags that only this kind has
	describe map[*Kind]func(*Submission) error // fills in the spec from those flags

	command *pflag.FlagSet // for kinds that run a command
	env     *[]string
	dir     *string
	network *string

	limits *pflag.FlagSet // for kinds whose processes can be limited
	cpus   *float64
	memory bytesize.Size
	pids   *int64

	images    *pflag.FlagSet // for kinds that run containers from base images
	platforms *[]string
	pull      *bool
	shm       bytesize.Size
}

// AddFlags adds the flags of all kinds.
func AddFlags(f *pflag.FlagSet) *Options {
	o := &Options{
		own:      map[*Kind]*pflag.FlagSet{},
		describe: map[*Kind]func(*Submission) error{},
		command:  newFlags(),
		limits:   newFlags(),
		images:   newFlags(),
	}
	o.env = o.command.StringArray("env", nil, "variable for the command, as `NAME=VALUE`, or NAME to pass on your own; "+
		"not for secrets: the value is stored in plain text, and everyone who sees the job can read it")
	o.dir = o.command.String("dir", "", "`directory` of the checkout to run the command in, or to use as a Dockerfile's build context")
	o.network = o.command.String("network", "",
		"the command's `network`: private (reaches the outside, but not the worker or other jobs), "+
			"host, or with --image none (default: none with --image, otherwise host)")
	o.cpus = o.limits.Float64("cpu", 0, "`CPUs` that the command, or each step of an OBuilder spec, may use (default: the worker's limit)")
	o.limits.Var(&o.memory, "memory",
		"memory `size` that the command or step may use, e.g. 2GiB; takes its part of a worker's slots (default: the worker's limit)")
	o.pids = o.limits.Int64("pids", 0,
		"`number` of processes and threads that the command or step may have at a time (default: the worker's limit)")
	o.platforms = o.images.StringSlice("platform", nil,
		"`platform` of the job's images, e.g. linux/arm/v7; may be repeated for a Dockerfile (default: the worker's)")
	o.pull = o.images.Bool("pull", false, "resolve image tags again, also for specs, Dockerfiles and workspaces; never fall back to a stored image")
	o.images.Var(&o.shm, "shm-size", "`size` of /dev/shm in the job's containers, e.g. 1GiB (default: 64MiB)")
	f.AddFlagSet(o.command)
	f.AddFlagSet(o.images)
	f.AddFlagSet(o.limits)
	for _, k := range All {
		o.own[k] = newFlags()
		o.describe[k] = k.Flags(o.own[k])
		f.AddFlagSet(o.own[k])
	}
	return o
}

func newFlags() *pflag.FlagSet {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.SortFlags = false
	return f
}

// Sections groups the flags of all kinds for the help. common lists the flags that have no heading
// of their own. titlesAndFlags alternates between a heading and the flags below it. Flag names are
// separated by spaces.
func (o *Options) Sections() (common string, titlesAndFlags []string) {
	common = "dir env"
	titlesAndFlags = []string{"Network and services", "network"}
	for _, k := range All {
		own := namesIn(o.own[k])
		if i := slices.Index(own, "service"); i >= 0 { // the service flags are the last of a kind's flags
			titlesAndFlags[1] += " " + strings.Join(own[i:], " ")
			own = own[:i]
		}
		switch names := strings.Join(own, " "); {
		case k.Section != "":
			titlesAndFlags = append(titlesAndFlags, k.Section, names)
		case names != "":
			common += " " + names
		}
	}
	return common + " platform pull shm-size", titlesAndFlags
}

// Describe fills in the spec of the job that the flags and the command ask for. Every error is a
// usage error, except a *[ReadError].
func (o *Options) Describe(s *Submission, argv []string) error {
	k, err := o.chooseKind(argv)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(namesIn(o.limits), o.limits.Changed) {
		s.Spec.Limits = &pb.Limits{CpuMillis: int64(*o.cpus * 1000), MemoryBytes: int64(o.memory), Pids: *o.pids}
	}
	s.Spec.Pull = *o.pull
	s.Spec.ShmBytes = int64(o.shm)
	s.Dir = *o.dir
	s.platforms = *o.platforms
	if k.Command != nil {
		env, err := parseVariables("--env", s.lookUpVariables(*o.env))
		if err != nil {
			return err
		}
		s.Command = &pb.CommandJob{Argv: argv, Dir: *o.dir, Env: env}
		s.Network = *o.network
	}
	return o.describe[k](s)
}

// RunsCommand reports whether the flags choose a kind of job that runs a command, on the host or in
// a container.
func (o *Options) RunsCommand() bool {
	return !slices.ContainsFunc(All, func(k *Kind) bool { return k.Command == nil && slices.ContainsFunc(k.ChosenBy, o.own[k].Changed) })
}

// TakesLimits reports whether the flags choose a kind of job that takes --cpu and --memory.
func (o *Options) TakesLimits() bool {
	return !slices.ContainsFunc(All, func(k *Kind) bool { return !k.Limited && slices.ContainsFunc(k.ChosenBy, o.own[k].Changed) })
}

// TakesPlatform reports whether the flags choose no kind of job that refuses --platform. A command needs --image too.
func (o *Options) TakesPlatform() bool {
	return !slices.ContainsFunc(All, func(k *Kind) bool { return !k.HasImages && slices.ContainsFunc(k.ChosenBy, o.own[k].Changed) })
}

// UseIncludeGit returns the value of --include-git for a job with an uploaded directory. With an
// upload, every kind takes that flag, so UseIncludeGit marks it as unchanged to keep it from being
// refused as a Dockerfile flag.
func (o *Options) UseIncludeGit() bool {
	f := o.own[&docker].Lookup("include-git")
	f.Changed = false
	return f.Value.String() == "true"
}

// chooseKind returns the kind that the flags and the command ask for, and refuses flags that belong
// to other kinds.
func (o *Options) chooseKind(argv []string) (*Kind, error) {
	var chosen *Kind
	by := "a command"
	for _, k := range All {
		for _, flag := range k.ChosenBy {
			switch {
			case !o.own[k].Changed(flag):
			case chosen != nil:
				return nil, fmt.Errorf("%s and --%s choose two kinds of job: give only one", by, flag)
			default:
				chosen = k
				by = "--" + flag
			}
		}
	}
	describesCommand := len(argv) > 0 || o.command.Changed("env") || o.command.Changed("dir")
	switch {
	case chosen == nil && len(argv) == 0:
		return nil, fmt.Errorf("nothing to build: give a command after --, or one of %s", withoutCommand())
	case chosen == nil:
		chosen = &command
	case chosen.Command != nil && len(argv) == 0:
		return nil, fmt.Errorf("%s needs a command to run in it: give one after --", by)
	case chosen.NoCommand != "" && describesCommand:
		return nil, fmt.Errorf("%s: %s: leave out the command, --env and --dir", by, chosen.NoCommand)
	case chosen.Command == nil && len(argv) > 0:
		return nil, fmt.Errorf("%s takes no command: leave out %q", by, argv[0])
	}
	return chosen, o.refuseOthers(chosen, by)
}

// withoutCommand lists the flags that choose a job without a command.
func withoutCommand() string {
	var flags []string
	for _, k := range All {
		for _, flag := range k.ChosenBy {
			if k.Command == nil {
				flags = append(flags, "--"+flag)
			}
		}
	}
	last := len(flags) - 1
	return strings.Join(flags[:last], ", ") + " and " + flags[last]
}

// refuseOthers refuses flags that have no effect with the chosen kind.
func (o *Options) refuseOthers(chosen *Kind, by string) error {
	own := o.flagsFor(chosen)
	for _, k := range All {
		of := "a command"
		if len(k.ChosenBy) > 0 {
			of = "--" + k.ChosenBy[0]
		}
		for _, f := range o.flagsFor(k) {
			if f.Changed && !slices.Contains(own, f) {
				return fmt.Errorf("--%s has no effect with %s: it is for %s", f.Name, by, of)
			}
		}
	}
	return nil
}

// flagsFor lists the flags that have an effect with a kind.
func (o *Options) flagsFor(k *Kind) (flags []*pflag.Flag) {
	add := func(f *pflag.Flag) { flags = append(flags, f) }
	if k.Command != nil {
		o.command.VisitAll(add)
	}
	if k.TakesDir {
		add(o.command.Lookup("dir"))
	}
	o.own[k].VisitAll(add)
	if k.HasImages {
		o.images.VisitAll(add)
	}
	if k.Limited {
		o.limits.VisitAll(add)
	}
	return flags
}

func namesIn(f *pflag.FlagSet) (names []string) {
	f.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	return names
}

// lookUpVariables turns each bare NAME into NAME=VALUE, or drops it with a warning.
func (s *Submission) lookUpVariables(given []string) (pairs []string) {
	for _, text := range given {
		value, isSet := os.LookupEnv(text)
		switch {
		case !envName.MatchString(text):
			pairs = append(pairs, text)
		case isSet:
			pairs = append(pairs, text+"="+value)
		default:
			s.Warnings = append(s.Warnings, fmt.Sprintf("--env %s: that variable is not set here, so the job does not get it", text))
		}
	}
	return pairs
}

// parseVariables reads NAME=VALUE pairs. Its errors leave out the values, which may be secret.
func parseVariables(flag string, pairs []string) (list []*pb.EnvVar, err error) {
	for _, text := range pairs {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return nil, fmt.Errorf("%s %q: want NAME=VALUE", flag, name)
		}
		list = append(list, &pb.EnvVar{Name: name, Value: value})
	}
	return list, nil
}

// maxInput is larger than any valid job spec.
const maxInput = 1 << 20

// ReadError means that a file was opened and could not be read.
type ReadError struct{ error }

func (e *ReadError) Unwrap() error { return e.error }

// readFlagFile reads the file that a flag names; - is standard input. An empty name reads nothing.
func (s *Submission) readFlagFile(flag, file string) ([]byte, error) {
	if file == "" {
		return nil, nil
	}
	in, err := openInput(file, s.Stdin)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	defer in.Close()
	text, err := io.ReadAll(io.LimitReader(in, maxInput+1))
	if err != nil {
		return nil, &ReadError{fmt.Errorf("%s: read %s: %w", flag, file, err)}
	}
	if len(text) > maxInput {
		return nil, fmt.Errorf("%s: %s is larger than %v, the most that a job can carry: put it in the repository",
			flag, file, bytesize.Rounded(fsm.MaxSpecBytes))
	}
	return text, nil
}

func openInput(file string, stdin io.Reader) (io.ReadCloser, error) {
	if file == "-" {
		return io.NopCloser(stdin), nil
	}
	return os.Open(file)
}
