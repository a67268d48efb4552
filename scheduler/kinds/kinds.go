// Package kinds is the table of the kinds of job, as clients and the cluster see them: how the
// command line makes such a job, what the cluster accepts, and what people are shown of it.
//
// Each kind has a file with its entry. The code that runs the jobs is in the workers' own table; see
// workerd/engines. The package knows nothing of pools and queues, which treat all jobs alike.
package kinds

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// All are the kinds of job, in the order in which help and errors name them.
var All = []*Kind{&command, &sandbox, &obuilder, &docker, &custom}

// Kind is a kind of job.
type Kind struct {
	Name string // name of the field of pb.JobSpec that describes such a job

	// The command line.

	ChosenBy []string // flags that choose this kind; none: it is chosen by giving only a command
	Section  string   // heading of the kind's flags in the help; empty: they are listed with other kinds' flags
	// Flags adds the kind's flags. It returns a function that fills in a job's spec from them.
	Flags     func(*pflag.FlagSet) func(*Submission) error
	NoCommand string // why the kind takes no command, --env and --dir, if users may expect that it does
	Limited   bool   // the kind takes --cpu, --memory and --pids
	HasImages bool   // the kind runs containers from base images, and takes --platform, --pull and --shm-size
	TakesDir  bool   // the kind takes --dir, although it runs no command

	// The job's spec.

	AbsoluteArtifacts bool   // artifact patterns may be absolute paths in the job's root file system
	OwnCaches         string // how the kind keeps caches, if it does not take --cache

	// Command returns the command that a job runs. It is nil for kinds that run no command.
	Command func(*pb.JobSpec) *pb.CommandJob
	// Check refuses a job that no worker could run.
	Check func(*pb.JobSpec) error
	// Show lists the other details shown to users. It leaves out the values of variables: they may
	// be tokens, and the text ends up in terminals and CI logs.
	Show func(*pb.JobSpec) []Row
	// Headline returns the title of a job's web page, and the text of the job's Dockerfile or spec,
	// if it has one. It is nil for kinds with a Command, whose command is the title.
	Headline func(*pb.JobSpec) (title, text string)
}

// Row is one detail of a job, as shown to users.
type Row struct {
	Title, Text string
	Whole       bool // show all of Text, on several lines if needed; otherwise only its beginning is shown
}

// Of returns a job's kind, or nil if this program does not know the kind.
func Of(s *pb.JobSpec) *Kind {
	name, _, _ := strings.Cut(jobkind.Of(s), ":") // a custom job's kind is "custom:NAME"
	for _, k := range All {
		if k.Name == name {
			return k
		}
	}
	return nil
}

// Check refuses a job that no worker could run.
func Check(s *pb.JobSpec) error {
	if err := checkLimits(s.Limits); err != nil {
		return err
	}
	k := Of(s)
	if k == nil {
		return errors.New("the job is of a kind that this cluster does not know: upgrade the nodes, or use a command or an OBuilder job")
	}
	if err := jobkind.CheckKnown(s); err != nil {
		return fmt.Errorf("%w: upgrade the nodes, or leave the option out", err)
	}
	if err := checkContainerOptions(k, s); err != nil {
		return err
	}
	return cmp.Or(k.Check(s), checkServices(s), checkCIRun(s), CheckSecretEnv(s),
		jobkind.CheckConsole(s), jobkind.CheckPrepare(s), CheckFiles(s))
}

func checkContainerOptions(k *Kind, s *pb.JobSpec) error {
	switch n := s.ShmBytes; {
	case !k.HasImages && (s.Pull || n != 0):
		return fmt.Errorf("a %s job has no container: leave out --pull and --shm-size", k.Name)
	case s.Platform != "" && s.GetSandbox() == nil && s.GetObuilder() == nil:
		return fmt.Errorf("a %s job does not take JobSpec.platform, which is for containers and OBuilder specs", k.Name)
	case s.Platform != "" && jobkind.PlatformFeature(s.Platform) == 0:
		return fmt.Errorf("platform %s: want one of %s", Quote(s.Platform), strings.Join(jobkind.ContainerPlatforms(), ", "))
	case n != 0 && (n < minShm || n > maxMemory):
		return fmt.Errorf("the size of /dev/shm is %v, want %v to %v, with a unit, such as 1GiB",
			bytesize.Size(n), bytesize.Size(minShm), bytesize.Size(maxMemory))
	}
	return nil
}

// Bounds on a job's resource limits.
const (
	minCPUMillis = 10       // the kernel's minimum
	maxCPUMillis = 10 << 20 // about ten thousand CPUs
	minMemory    = 6 << 20  // no container starts with less
	maxMemory    = 1 << 50
	minShm       = 4 << 10 // one page
	minPIDs      = 20      // no container starts with fewer
	maxPIDs      = 4 << 20 // the kernel's maximum
)

func checkLimits(l *pb.Limits) error {
	for _, c := range []struct {
		n, minimum, maximum int64
		what                string
		text                func(int64) string
	}{
		{l.GetCpuMillis(), minCPUMillis, maxCPUMillis, "processors", func(n int64) string { return fmt.Sprint(float64(n) / 1000) }},
		{l.GetMemoryBytes(), minMemory, maxMemory, "of memory", func(n int64) string { return bytesize.Size(n).String() }},
		{l.GetPids(), minPIDs, maxPIDs, "processes", func(n int64) string { return fmt.Sprint(n) }},
	} {
		if c.n != 0 && (c.n < c.minimum || c.n > c.maximum) {
			return fmt.Errorf("the job's limit is %s %s, want %s to %s", c.text(c.n), c.what, c.text(c.minimum), c.text(c.maximum))
		}
	}
	return nil
}

func checkText(what, text string) error {
	switch {
	case strings.TrimSpace(text) == "":
		return fmt.Errorf("the job's %s is empty", what)
	case strings.ContainsRune(text, 0):
		return fmt.Errorf("the job's %s contains a zero byte", what)
	}
	return nil
}

// Quote shortens and quotes a caller's text for a message.
func Quote(text string) string {
	const maximum = 64
	if len(text) > maximum {
		text = strings.ToValidUTF8(text[:maximum], "") + "..."
	}
	return fmt.Sprintf("%q", text)
}

// firstLine abbreviates a file's content for display.
func firstLine(text string) string {
	first, _, _ := strings.Cut(text, "\n")
	return first
}
