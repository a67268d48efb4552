package custom

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Kind is a kind of job with its program.
type Kind struct {
	Name    string
	Program string          // absolute path
	User    *supervise.User // user that runs it; nil: the worker's own
}

// ParseKind parses KIND=/path/to/program. It does not check the program: see Check.
func ParseKind(text string) (Kind, error) {
	name, program, ok := strings.Cut(text, "=")
	if !ok || name == "" || !filepath.IsAbs(program) {
		return Kind{}, fmt.Errorf("custom kind %q: write KIND=/path/to/program", text)
	}
	if !validName.MatchString(name) {
		return Kind{}, fmt.Errorf("custom kind %q: use a name of 1 to 63 letters, "+
			"digits and any of ._- that begins and ends with a letter or digit", name)
	}
	return Kind{Name: name, Program: program}, nil
}

// validName matches the names that the cluster accepts for kinds.
var validName = lazyregexp.New(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$`)

// Check refuses a program that cannot run now.
func (k Kind) Check() error {
	info, err := os.Stat(k.Program)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return misconfig.Errorf("custom kind %s: %w: install the program, or correct --custom", k.Name, err)
	case err != nil:
		return fmt.Errorf("custom kind %s: %w", k.Name, err)
	case info.IsDir() || (info.Mode()&0o111 == 0 && runtime.GOOS != "windows"):
		return misconfig.Errorf("custom kind %s: %s is not executable: run chmod +x on it", k.Name, k.Program)
	}
	if err := k.User.CheckAccess(k.Program); err != nil {
		return misconfig.Errorf("custom kind %s: %w", k.Name, err)
	}
	return nil
}

// Runner runs programs in checkouts, like *command.Executor.
type Runner interface {
	RunProgram(ctx context.Context, t executor.Task, p executor.Program, out io.Writer) (*pb.Outcome, error)
	HasCache(name string) bool
	Unready() string
}

// Executor runs the jobs of one kind.
type Executor struct {
	kind   Kind
	runner Runner
}

var _ executor.Checked = (*Executor)(nil)

// New returns the executor of a kind.
func New(kind Kind, r Runner) *Executor { return &Executor{kind: kind, runner: r} }

// Unready implements executor.Dependent.
func (e *Executor) Unready() string { return e.runner.Unready() }

// Features implements executor.Partial.
func (e *Executor) Features() jobkind.Features {
	if partial, ok := e.runner.(executor.Partial); ok {
		return partial.Features()
	}
	return jobkind.AllFeatures
}

// MissingFeatures implements executor.Lacking.
func (e *Executor) MissingFeatures() executor.Missing {
	if lacking, ok := e.runner.(executor.Lacking); ok {
		return lacking.MissingFeatures()
	}
	return nil
}

// HasCache implements executor.Cacher.
func (e *Executor) HasCache(name string) bool { return e.runner.HasCache(name) }

// Healthcheck implements executor.Checked. It checks that the kind's program exists and that a
// trivial program can run. It does not run the kind's program, because it knows no payload that is
// safe to try.
func (e *Executor) Healthcheck(ctx context.Context) error {
	if err := e.kind.Check(); err != nil {
		return err
	}
	return executor.Healthcheck(ctx, &pb.JobSpec{}, func(ctx context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
		return e.runner.RunProgram(ctx, t, executor.TrivialProgram(), out)
	})
}

// Run implements executor.Executor.
func (e *Executor) Run(ctx context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
	job := t.Spec.GetCustom()
	if job.GetKind() != e.kind.Name {
		return nil, fmt.Errorf("run a job of the custom kind %s: this job is of another kind", e.kind.Name)
	}
	payload, closePayload, err := openPayload(job.GetPayload())
	if err != nil {
		return nil, fmt.Errorf("give the job its payload: %w", err)
	}
	defer closePayload()
	result, err := startOutputReader()
	if err != nil {
		return nil, fmt.Errorf("listen for the job's output: %w", err)
	}
	readOutput := sync.OnceValues(result.close)
	// The worker stores the exit as soon as the program has ended, in case it is interrupted before the attempt's
	// end. That early outcome needs the job's output too.
	if onExit := t.OnExit; onExit != nil {
		t.OnExit = func(o *pb.Outcome) {
			if line, err := readOutput(); err == nil {
				onExit(t.WithOutput(proto.CloneOf(o), line))
			}
		}
	}
	outcome, err := e.runner.RunProgram(ctx, t, executor.Program{
		Argv: []string{e.kind.Program}, Env: []*pb.EnvVar{{Name: "WEIR_KIND", Value: e.kind.Name}}, Stdin: payload, Result: result.write,
	}, out)
	line, readErr := readOutput()
	if err = errors.Join(err, readErr); err != nil {
		return nil, err
	}
	return t.WithOutput(outcome, line), nil
}

// outputCloseTimeout is how long to wait for a process outside the job that still has the output
// file open.
const outputCloseTimeout = time.Second

// outputReader reads the job's output.
type outputReader struct {
	read, write *os.File
	last        string
	err         error
	done        chan struct{}
}

func startOutputReader() (*outputReader, error) {
	read, write, err := supervise.OutputPipe()
	if err != nil {
		return nil, err
	}
	r := &outputReader{read: read, write: write, done: make(chan struct{})}
	go func() { // This goroutine ends when all writers are closed, or at the deadline that close sets.
		defer close(r.done)
		r.last, r.err = lastLine(read)
	}()
	return r, nil
}

// close returns the last line, once the program has ended.
func (r *outputReader) close() (string, error) {
	err := r.write.Close()
	_ = r.read.SetReadDeadline(time.Now().Add(outputCloseTimeout)) // pipes support deadlines
	<-r.done
	if errors.Is(r.err, os.ErrDeadlineExceeded) {
		r.err = nil
	}
	return r.last, errors.Join(err, r.err, r.read.Close())
}

// lastLine reads everything and returns the last line that is not empty. It truncates a line longer
// than executor.MaxOutput, but keeps it above that limit, so that it is still refused as too long.
func lastLine(from io.Reader) (string, error) {
	in := bufio.NewReader(from)
	last := ""
	line := []byte(nil)
	for {
		part, more, err := in.ReadLine()
		if len(line) <= executor.MaxOutput {
			line = append(line, part...)
		}
		if !more {
			if text := strings.TrimSpace(string(line)); text != "" {
				last = text
			}
			line = line[:0]
		}
		if errors.Is(err, io.EOF) {
			return last, nil
		}
		if err != nil {
			return last, err
		}
	}
}
