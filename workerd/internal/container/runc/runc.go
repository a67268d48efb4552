//go:build linux

package runc

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/userns"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
	"github.com/weirbuild/weir/workerd/internal/process/proclist"
	"github.com/weirbuild/weir/workerd/internal/process/usage"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Config configures a Sandbox.
type Config struct {
	Dir      string // for containers; only this process may use it
	Program  string // the name or path of runc, or of gVisor's runsc; "": runc
	FastSync bool   // calls such as fsync do nothing
	Limits   container.Limits
	Protections
}

// Protections restrict containers further. They are for runc: gVisor has a kernel of its own instead.
type Protections struct {
	UserNamespace bool // each container has user ids of its own
	Seccomp       bool // Docker's filter of system calls, plus nestingCalls
	ForbidNesting bool // the seccomp filter does not allow nestingCalls
}

// DefaultPIDs limits the number of a command's processes if nothing else does.
const DefaultPIDs = 16384

// Sandbox runs each command in a new container. It writes a bundle, the directory with the container's
// configuration, runs the runtime under a supervisor, and then removes the container.
type Sandbox struct {
	cfg       Config
	prefix    string // of container names; unique to this sandbox, since all containers of the machine share the cgroups
	secrets   *tmpfsDir
	runner    *supervise.Runner
	groups    cgroup.Groups
	home      string // the parent of the containers' cgroups
	limitSwap bool   // the kernel can limit memory and swap together
	next      atomic.Int64
	remapper  Remapper // may be nil

	copyingProgram sync.Mutex // held while the worker's binary is copied into ownProgramDir

	gvisor      bool
	gvisorFlags []string
}

var _ container.Sandbox = (*Sandbox)(nil)

// Open creates the directory, and removes what an earlier process left in it.
func Open(ctx context.Context, c Config) (*Sandbox, error) {
	c.Program = cmp.Or(c.Program, "runc")
	c.Limits.PIDs = cmp.Or(c.Limits.PIDs, DefaultPIDs)
	if _, err := exec.LookPath(c.Program); err != nil {
		return nil, misconfig.Errorf("set up the container runtime: %w: install the package %s", err, filepath.Base(c.Program))
	}
	if strings.Contains(c.Program, "/") { // Make the path absolute, because the runtime runs in another directory.
		program, err := filepath.Abs(c.Program)
		if err != nil {
			return nil, fmt.Errorf("set up the container runtime: %w", err)
		}
		c.Program = program
	}
	groups := cgroup.Here()
	home, err := groups.Home()
	if err != nil {
		return nil, fmt.Errorf("set up the container runtime: %w", err)
	}
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return nil, fmt.Errorf("set up the container runtime: %w", err)
	}
	c.Dir = dir
	sum := sha256.Sum256([]byte(dir))
	s := &Sandbox{
		cfg:    c,
		runner: &supervise.Runner{Mode: supervise.Runtime},
		groups: groups,
		home:   home,
		prefix: "weir-" + hex.EncodeToString(sum[:4]) + "-",
	}
	s.gvisor = IsGVisor(c.Program)
	if s.gvisor {
		s.cfg.Protections = Protections{}
		s.cfg.FastSync = false
		if s.gvisorFlags, err = findGVisorFlags(ctx, c.Program); err != nil {
			return nil, fmt.Errorf("set up the container runtime: %w", err)
		}
	}
	s.limitSwap = canLimitSwap(cgroup.Machine, filepath.Join("/", home, s.prefix+"swap"))
	if err := os.MkdirAll(s.pathTo("state"), 0o700); err != nil {
		return nil, fmt.Errorf("set up the container runtime: %w", err)
	}
	if err := s.removeLeftovers(ctx); err != nil {
		return nil, fmt.Errorf("remove leftover containers: %w", err)
	}
	if s.secrets, err = mountTmpfs(s.pathTo("secrets")); err != nil {
		return nil, fmt.Errorf("set up the container runtime: %w", err)
	}
	return s, nil
}

func (s *Sandbox) pathTo(name string) string { return filepath.Join(s.cfg.Dir, name) }

// Close removes the sandbox's files. No command may be running.
func (s *Sandbox) Close() error {
	s.runner.Close()
	return errors.Join(s.removeGVisorState(context.Background(), false), s.secrets.close(), os.RemoveAll(s.pathTo("bundles")))
}

// runcEnv is the whole environment of runc.
var runcEnv = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}

// runcArguments returns the arguments for a call of runc about the container.
func (inst *instance) runcArguments(args ...string) []string {
	state := "state"
	if inst.gvisor && len(inst.SecretEnv) > 0 {
		state = gvisorStateInMemory
	} else if inst.gvisor {
		state = gvisorState
	}
	return append([]string{"--root", inst.pathTo(state)}, args...)
}

func (inst *instance) callRunc(ctx context.Context, args ...string) error {
	return callRuntime(ctx, inst.cfg.Program, inst.runcArguments(args...)...)
}

func callRuntime(ctx context.Context, program string, args ...string) error {
	var out bytes.Buffer
	c := exec.Command(program, args...)
	c.Env = runcEnv
	c.Stdout = &out
	c.Stderr = &out
	if err := outage.RunWithin(ctx, outage.AnswerTimeout, c); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, bytes.TrimSpace(out.Bytes()))
	}
	return nil
}

// Run implements container.Sandbox.
func (s *Sandbox) Run(ctx context.Context, root string, c container.Command, out io.Writer) (container.Exit, error) {
	k := s.newContainer(root, c)
	exit, err := k.runAndRemove(ctx, out)
	// The kernel refuses a script without a #! line. Run it with /bin/sh in a new container, as a shell would.
	refused, ok := errors.AsType[*execError](err)
	if ok && refused.errno == syscall.ENOEXEC && isPlainScript(k.readHead(refused.file)) {
		c.Argv = append([]string{"/bin/sh", refused.file}, c.Argv[1:]...)
		k = s.newContainer(root, c)
		exit, err = k.runAndRemove(ctx, out)
		refused, ok = errors.AsType[*execError](err)
	}
	if ok {
		return exit, k.explainExec(refused)
	}
	return exit, err
}

func (inst *instance) runAndRemove(ctx context.Context, out io.Writer) (_ container.Exit, err error) {
	if ctx.Err() != nil {
		return container.Exit{}, context.Cause(ctx)
	}
	defer func() {
		if removeErr := inst.removeContainer(); removeErr != nil && err == nil {
			err = &container.CleanupError{Err: removeErr}
		} else {
			err = errors.Join(err, removeErr)
		}
	}()
	if err := inst.writeBundle(); err != nil {
		return container.Exit{}, fmt.Errorf("prepare container: %w", err)
	}
	return inst.run(ctx, out)
}

// instance is the container of one command.
type instance struct {
	*Sandbox
	container.Command
	root     string
	id       string
	group    string // its cgroup
	oomScore int
	bundle   string
	secrets  string        // a directory in memory
	files    []specs.Mount // mounts of files in the bundle

	started chan struct{} // closed when its program is seen running; see watchStart
	ended   chan struct{} // closed when its processes are gone

	writing     atomic.Int32 // how many writes to Streams are under way
	suspensions chan func()  // buffer 1; see supervise.Streams

	hasLeftovers chan struct{} // closed when process 1 begins to wait for processes that outlive the command
	interrupts   chan struct{} // buffer 1; gets a value for Ctrl-C during the wait for leftovers

	isStopping atomic.Bool // set before weir signals the container's processes, including the guests

	ids      *userns.Range  // the container's range of user ids; nil: it uses the host's
	restores []func() error // restore functions that Remapper returned
}

func (s *Sandbox) newContainer(root string, c container.Command) *instance {
	oomScore := oomscore.ForJob(c.IsMemoryReserved && c.Limits.Memory > 0)
	c.Limits = c.Limits.Within(s.cfg.Limits)
	id := s.prefix + strconv.FormatInt(s.next.Add(1), 10)
	return &instance{
		Sandbox:      s,
		Command:      c,
		root:         root,
		id:           id,
		oomScore:     oomScore,
		group:        filepath.Join("/", s.home, id),
		bundle:       filepath.Join(s.pathTo("bundles"), id),
		secrets:      filepath.Join(s.secrets.dir, id),
		started:      make(chan struct{}),
		ended:        make(chan struct{}),
		suspensions:  make(chan func(), 1),
		hasLeftovers: make(chan struct{}),
		interrupts:   make(chan struct{}, 1),
	}
}

func (inst *instance) writeBundle() error {
	if err := os.Mkdir(inst.bundle, 0o700); err != nil {
		return err
	}
	if len(inst.Secrets) > 0 || len(inst.SecretEnv) > 0 {
		if err := inst.writeSecrets(); err != nil {
			return err
		}
	}
	if err := inst.writeFiles(); err != nil {
		return err
	}
	config, err := inst.prepareConfig()
	if err != nil {
		return err
	}
	return inst.writeConfig(config)
}

func (inst *instance) run(ctx context.Context, out io.Writer) (container.Exit, error) {
	stopWatching := inst.watchStart(ctx)
	var guests sync.WaitGroup
	if inst.ServeGuests != nil {
		guests.Go(inst.serveGuests)
	}
	stopWatchingKills := cgroup.WatchKills(inst.groups, inst.group, inst.Limits.Memory)
	status, err := inst.startAndWait(ctx, out)
	kill, _ := stopWatchingKills() // the command keeps its result even if the kills cannot be counted
	stopWatching()
	close(inst.ended)
	guests.Wait()
	if ctx.Err() != nil {
		return container.Exit{}, context.Cause(ctx)
	}
	if err != nil {
		return container.Exit{}, fmt.Errorf("run container: %w", err)
	}
	exit := container.Exit{Code: exitCode(status), MachineOutOfMemory: kill == pb.MemoryKill_MEMORY_KILL_MACHINE}
	if kill == pb.MemoryKill_MEMORY_KILL_OWN_LIMIT {
		exit.OutOfMemory = inst.Limits.Memory
		// Record the limit as the peak memory use, since sampling may have missed the peak.
		usage.MeterOf(ctx).AddCommand(inst.Limits.Memory, 0)
	}
	if exit.Code == 0 || inst.hasPIDFile() { // The command has run, so an error would make it run again.
		return exit, nil
	}
	// The container may never have started. The runtime's log then says why.
	if err := startError(inst.logFile()); err != nil {
		if inst.gvisor && exit.HadMemoryKill() { // The out-of-memory kill hit gVisor's own kernel.
			exit.Code = 128 + int(syscall.SIGKILL)
			return exit, nil
		}
		return container.Exit{}, err
	}
	return exit, nil
}

// exitCode returns the code that a shell would report.
func exitCode(status supervise.Exit) int {
	if status.Signal != 0 {
		return 128 + int(status.Signal)
	}
	return status.Code
}

// superviseRunc runs the container until it ends, and stops it when ctx is done. It completes c,
// and adds the container's id to args.
func (inst *instance) superviseRunc(ctx context.Context, out io.Writer, c supervise.Command, args ...string) (supervise.Exit, error) {
	program, err := exec.LookPath(inst.cfg.Program)
	if err != nil {
		return supervise.Exit{}, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	outputs := &outputs{cancel: cancel}
	c.Env = runcEnv
	c.Dir = "/"
	c.View = inst.runtimeView()
	c.Meter = usage.MeterOf(ctx)
	c.MemoryGroup = inst.group
	more, err := inst.connectCommand(&c, outputs.watch)
	if err != nil {
		return supervise.Exit{}, err
	}
	ended := make(chan struct{})
	killed := make(chan struct{})
	go func() { // This goroutine ends when the command does.
		defer close(killed)
		select {
		case <-ctx.Done():
			proclist.ReportProcesses(ctx, inst.listProcesses)
			inst.stopContainer(context.Cause(ctx), ended)
		case <-ended:
		}
	}()
	// The supervised process ends when the container does. Cancelling ctx must not kill it: only
	// stopContainer stops it, or the death of this process.
	c.Argv = slices.Concat([]string{program}, inst.runcArguments(args...), more, []string{inst.id})
	exit, err := inst.runner.Run(context.WithoutCancel(ctx), c, outputs.watch(out))
	close(ended)
	<-killed
	if err == nil && exit.Ok() {
		err = outputs.firstError()
	}
	return exit, err
}

func (inst *instance) pidFile() string { return filepath.Join(inst.bundle, "pid") }

// hasPIDFile reports whether runc has written the pid file, which it does once the container has
// started. gVisor writes none.
func (inst *instance) hasPIDFile() bool {
	_, err := os.Stat(inst.pidFile())
	return err == nil
}

// removeContainer removes the container and its files.
func (inst *instance) removeContainer() error {
	var err error
	if inst.gvisor {
		err = errors.Join(inst.callRunc(context.Background(), "delete", "--force", inst.id), inst.groups.Remove(inst.group))
	} else if !inst.tryFastDelete() {
		err = inst.callRunc(context.Background(), "delete", "--force", inst.id)
	}
	if err == nil && inst.Limits.Memory > 0 {
		err = inst.groups.Remove(inst.group) // WatchKills may have created the group without runc ever using it
	}
	return errors.Join(err, inst.releaseIDs(), os.RemoveAll(inst.bundle), os.RemoveAll(inst.secrets))
}

// tryFastDelete does the same as runc delete for a container that has ended, but much faster. It
// reports whether nothing of the container is left.
func (inst *instance) tryFastDelete() bool {
	dir := filepath.Join(inst.pathTo("state"), inst.id)
	text, err := os.ReadFile(filepath.Join(dir, "state.json"))
	if errors.Is(err, fs.ErrNotExist) {
		_, err := os.Stat(dir)
		return errors.Is(err, fs.ErrNotExist)
	}
	var state struct {
		Groups map[string]string `json:"cgroup_paths"`
	}
	if err != nil || json.Unmarshal(text, &state) != nil || len(state.Groups) == 0 {
		return false
	}
	for _, group := range state.Groups {
		if err := os.Remove(group); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false // a process is left, or a cgroup that the container made
		}
	}
	return os.RemoveAll(dir) == nil
}
