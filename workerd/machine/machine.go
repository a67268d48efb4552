package machine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/engines"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/git"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Config says what to check.
type Config struct {
	Dir          string // the worker's state directory; it need not exist
	WorkDir      string // the worker's work directory, which need not exist; empty: the default for Dir
	BuildkitAddr string
	JobUser      string   // the user whose groups are checked, if that user exists
	MinFree      int64    // bytes
	Kinds        []string // only what these kinds of job use is checked; empty: all
}

// Part is a prerequisite of some job kinds.
type Part struct {
	Name    string
	OK      bool
	Says    string // what was found, or what is wrong
	Fix     string // how to fix it; empty if it is fine
	Warning string // a risk of a part that works, and what to do about it
}

// Kind is a kind of job.
type Kind struct {
	Name    string
	Missing []string // names of missing parts
}

// Kinds lists the job kinds, grouped by the parts that they need.
func Kinds() (kinds []*engines.Kind) {
	for _, k := range engines.Kinds {
		at := len(kinds)
		for i, other := range kinds {
			if slices.Equal(other.Needs, k.Needs) {
				at = i + 1
			}
		}
		kinds = slices.Insert(kinds, at, k)
	}
	return kinds
}

// Report is the result of Check.
type Report struct {
	Parts   []Part
	Kinds   []Kind
	Missing executor.Missing // features of jobs that a worker could not enforce
	Working jobkind.Features // the features of private networks and services that work
	// Protections says which protections --isolate would turn on. No kind needs them.
	Protections []Part
	// Teams says what keeps a worker from starting with --teams.
	Teams TeamsGaps
}

// Check checks the machine.
func Check(ctx context.Context, c Config) (_ *Report, err error) {
	k := &checker{Config: c}
	if k.scratch, k.stateDirErr = makeScratchDir(c.Dir, ".weir-check-"); k.stateDirErr != nil {
		if k.scratch, err = os.MkdirTemp("", ".weir-check-"); err != nil {
			return nil, fmt.Errorf("create a directory for the checks: %w", err)
		}
	}
	defer func() { err = errors.Join(err, os.RemoveAll(k.scratch)) }()
	defer k.close()
	r := &Report{}
	for _, look := range k.listChecks() {
		r.Parts = append(r.Parts, look(ctx))
	}
	r.Kinds = slices.DeleteFunc(kindsOf(r.Parts), func(kind Kind) bool { return !k.isAsked(kind.Name) })
	r.Missing = k.findMissingFeatures(ctx, r.Parts)
	r.Working = findWorkingNetworks(r)
	for _, p := range isolation.Protections {
		if !k.isAsked(p.Kinds...) {
			continue
		}
		part := okPart(p.Name, "%s", p.Gives)
		if err := p.Probe(ctx, k.scratch); err != nil {
			part = Part{Name: p.Name, Says: err.Error()}
		}
		r.Protections = append(r.Protections, part)
	}
	if _, err := exec.LookPath("runsc"); err == nil && k.isAsked("sandbox", "obuilder") {
		r.Protections = append(r.Protections, Part{Name: "gvisor", Says: "installed; --runtime runsc uses it instead of userns and seccomp"})
	}
	r.Teams = k.findTeamsGaps(r)
	return r, nil
}

// isAsked reports whether one of these kinds of job is to be checked.
func (c Config) isAsked(kinds ...string) bool {
	return len(c.Kinds) == 0 || slices.ContainsFunc(kinds, func(kind string) bool { return slices.Contains(c.Kinds, kind) })
}

func kindsOf(parts []Part) []Kind {
	works := map[string]bool{}
	for _, p := range parts {
		works[p.Name] = p.OK
	}
	var kinds []Kind
	for _, of := range Kinds() {
		k := Kind{Name: of.Name}
		for _, part := range of.Needs {
			a, b, _ := strings.Cut(part, " or ")
			if !works[a] && !works[b] {
				k.Missing = append(k.Missing, part)
			}
		}
		kinds = append(kinds, k)
	}
	return kinds
}

// makeScratchDir creates a temporary directory on the disk where a directory is or would be.
func makeScratchDir(wanted, prefix string) (string, error) {
	dir, err := filepath.Abs(wanted)
	if err != nil {
		return "", err
	}
	for {
		if info, err := os.Stat(dir); err == nil && info.IsDir() {
			break
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("find the disk of %s", wanted)
		}
		dir = filepath.Dir(dir)
	}
	scratch, err := os.MkdirTemp(dir, prefix)
	if err != nil {
		return "", fmt.Errorf("create a directory where %s would be: %w", wanted, err)
	}
	return scratch, nil
}

// checker is one run of Check.
type checker struct {
	Config
	scratch     string
	stateDirErr error             // why no directory could be created on the disk of Dir
	runner      *supervise.Runner // nil: supervisors do not work here
}

func (c *checker) close() {
	if c.runner != nil {
		c.runner.Close()
	}
}

func okPart(name, format string, args ...any) Part {
	return Part{Name: name, OK: true, Says: fmt.Sprintf(format, args...)}
}

func (c *checker) checkDisk(context.Context) Part {
	if c.stateDirErr != nil {
		return Part{Name: "disk", Says: c.stateDirErr.Error(), Fix: "choose a --state-dir that this user can create, or run the worker as root"}
	}
	if why := diskspace.Shortage(c.scratch, c.MinFree); why != "" {
		return Part{Name: "disk", Says: why, Fix: "free disk space, choose another --state-dir, or lower --min-free"}
	}
	return okPart("disk", "at least %v free", bytesize.Size(c.MinFree))
}

// checkProcesses checks that supervisors can run jobs, and reports their mode. The best mode also
// hides other processes from jobs.
func (c *checker) checkProcesses(ctx context.Context) Part {
	r, err := supervise.New(ctx)
	if err != nil {
		return Part{Name: "processes", Says: err.Error(), Fix: "allow this user to start processes"}
	}
	c.runner = r
	if r.FallbackReason != nil {
		return okPart("processes", "each job runs in a %s, since nothing better works here: %v", r.Mode, r.FallbackReason)
	}
	if err := r.Mode.CheckComplete(); err != nil {
		return okPart("processes", "each job runs in a %s; %v", r.Mode, err)
	}
	return okPart("processes", "each job runs in a %s", r.Mode)
}

func (c *checker) checkGit(ctx context.Context) Part {
	if c.runner == nil {
		return Part{Name: "git", Says: "not checked, as job processes do not work", Fix: "see processes"}
	}
	if _, err := git.New(ctx, git.Config{Dir: filepath.Join(c.scratch, "git"), Runner: c.runner}); err != nil {
		return Part{Name: "git", Says: err.Error(), Fix: "apt-get install git (or your system's package)"}
	}
	return c.checkVersion(ctx, "git", "--version")
}

// checkVersion returns the first line that a program prints about its version.
func (c *checker) checkVersion(ctx context.Context, program, flag string) Part {
	var out strings.Builder
	cmd := exec.Command(program, flag)
	cmd.Stdout = &out
	if err := outage.RunWithin(ctx, outage.AnswerTimeout, cmd); err != nil {
		return Part{Name: program, Says: fmt.Sprintf("%s %s: %v", program, flag, err), Fix: "reinstall it"}
	}
	first, _, _ := strings.Cut(out.String(), "\n")
	return okPart(program, "%s", first)
}
