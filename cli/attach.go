package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weirbuild/weir/cli/internal/tty"
	"github.com/weirbuild/weir/cli/internal/upload"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// consoleOptions say how a remote process is connected to this one.
type consoleOptions struct {
	forceTerminal, noTerminal bool
	localPaths                bool
	forwards                  []string
}

// chooseTerminal returns the terminal that the remote process gets; nil: it gets pipes.
func (o *consoleOptions) chooseTerminal(e *env) *pb.Terminal {
	keys := tty.File(e.stdin)
	isInteractive := keys != nil && !tty.IsBackground(keys) && tty.File(e.stdout) != nil && tty.File(e.stderr) != nil
	if o.forceTerminal || (isInteractive && !o.noTerminal) {
		return tty.New(e.stdin, e.stdout).Describe()
	}
	return nil
}

// attachedJob is a job whose command uses the streams of this process.
type attachedJob struct {
	request  *pb.SubmitRequest
	secrets  map[string][]byte
	sealWith *secretOptions
	console  consoleOptions
	localTop string         // the directory here that matches the job's checkout; empty: there is none
	followed *upload.Result // the tree whose edits reach the command; nil: none do

	hasStarted atomic.Bool // the command
	// releaseMark is set once the job is submitted. Call it for a job with a workspace.
	releaseMark func(isSettled bool)
}

// chooseStreams decides between pipes and a terminal, and says so in the spec.
func (j *attachedJob) chooseStreams(e *env) error {
	spec := j.request.Spec
	spec.Streams, spec.Terminal, spec.JoinsErrors = true, nil, isSameOutput(e.stdout, e.stderr)
	spec.ForwardsPorts = len(j.console.forwards) > 0
	const remedy = "add --allow-shell, which trusts the nodes with the secrets"
	switch {
	case len(j.secrets) == 0 || spec.AllowShell:
		spec.Terminal = j.console.chooseTerminal(e)
	case spec.ForwardsPorts:
		return usageError("no port is forwarded into a job with secrets: leave out --forward, or %s", remedy)
	case j.console.forceTerminal:
		return usageError("a job with secrets gets no terminal: leave out --tty, or %s", remedy)
	case hasPipedInput(e) && !j.sealWith.readsStdin():
		return usageError("a job with secrets gets no input: run it with <%s, or %s", os.DevNull, remedy)
	case tty.File(e.stdin) != nil && !j.sealWith.readsStdin():
		e.printStatus("a job with secrets gets an empty input, not your keys: %s", remedy)
	}
	return nil
}

// isSameOutput reports whether two outputs lead to one file, pipe or terminal.
func isSameOutput(a, b io.Writer) bool {
	var infos []fs.FileInfo
	for _, w := range []io.Writer{a, b} {
		if f, isFile := w.(*os.File); isFile {
			if info, err := f.Stat(); err == nil {
				infos = append(infos, info)
			}
		}
	}
	// Windows cannot tell its pipes apart.
	return len(infos) == 2 && os.SameFile(infos[0], infos[1]) && (runtime.GOOS != "windows" || infos[0].Mode().IsRegular())
}

// hasPipedInput reports whether standard input is a pipe or a file, and not a terminal or the null device.
func hasPipedInput(e *env) bool {
	f, ok := e.stdin.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&fs.ModeCharDevice == 0
}

// newAttachingClient returns a client for runAttached and attachGuest. It keeps quiet about its retries while a
// remote process has the output.
func (e *env) newAttachingClient(retryFor time.Duration) (*client.Client, error) {
	return e.newClient(client.Options{RetryFor: retryFor, Notice: func(line string) {
		if !e.isAttached.Load() {
			e.printNotice(line)
		}
	}})
}

// runAttached seals the secrets, submits the job, and connects its command to this process. Call
// chooseStreams first. It returns the job if that has finished, and the error that weir exits with.
func (e *env) runAttached(ctx context.Context, cl *client.Client, j *attachedJob) (*pb.Job, error) {
	forwarder, err := j.console.listenForForwards()
	if err != nil {
		return nil, err
	}
	defer forwarder.stopForwarding()
	marks := e.findJobMarks(j.request.Spec.Workspace)
	marks.endAbandonedJobs(ctx, e, cl)
	var reply *pb.SubmitReply
	submitted := make(chan struct{})
	ctx, a := e.beginAttachment(ctx, func(ctx context.Context, stop *stopRequest) error {
		submitting, cancel := context.WithTimeout(ctx, stopTimeout)
		defer cancel()
		select {
		case <-submitted:
		case <-submitting.Done():
			return errors.New("the cluster has not answered; if it has taken the job, the command does not start")
		}
		if err := cl.CancelAttached(ctx, &pb.CancelRequest{Id: reply.Job, Reason: stop.describeCancellation()}); err != nil {
			return fmt.Errorf("the cluster has not answered; job %d ends when it has missed its client for two minutes", reply.Job)
		}
		return nil
	})
	reply, err = j.submitJob(ctx, e, cl)
	if err != nil {
		return nil, a.endAttachment(nil, err)
	}
	close(submitted)
	j.releaseMark = marks.markJob(ctx, reply.Job)
	spec := j.request.Spec
	local := a.newConsole(spec.Terminal != nil, j.localTop, j.console.localPaths)
	if spec.Sealed != nil && !spec.AllowShell {
		local.Stdin = nil
	}
	starting := local.Starting
	local.Starting = func(checkout string) {
		j.hasStarted.Store(true)
		starting(checkout)
	}
	stopFollowing := a.followEdits(j.followed, &local, spec.Terminal != nil && tty.File(e.stdin) != nil)
	forwarder.startWithCommand(ctx, cl, reply.Job, &local)
	job, err := cl.Attach(ctx, reply, local)
	stopFollowing()
	return job, a.endAttachment(job.GetOutcome(), err)
}

// submitJob does without a terminal that the user has not asked for, if the pool forbids it, and
// without a kept directory whose worker is away.
func (j *attachedJob) submitJob(ctx context.Context, e *env, cl *client.Client) (*pb.SubmitReply, error) {
	if err := j.sealWith.sealSecrets(ctx, e, cl, j.request, j.secrets); err != nil {
		return nil, err
	}
	reply, err := cl.Submit(ctx, j.request)
	if client.Reason(err) == reason.Expired && j.request.Spec.KeptOn != "" {
		why := client.Message(err)
		j.request.Spec.KeptOn = ""
		if reply, err = j.submitJob(ctx, e, cl); err == nil {
			e.printStatus("%s: starting from the job's source", why)
		}
		return reply, err
	}
	if client.Reason(err) != reason.Denied || j.request.Spec.Terminal == nil || j.console.forceTerminal {
		return reply, err
	}
	j.request.Spec.Terminal = nil
	if reply, err = j.submitJob(ctx, e, cl); err == nil {
		e.printStatus("pool %s forbids terminals, so the command gets pipes", j.request.Pool)
	}
	return reply, err
}

// attachGuest starts a second process in a running job, and connects it to this process. An empty argv is a
// shell. It returns the error that weir exits with.
func (e *env) attachGuest(ctx context.Context, cl *client.Client, job *pb.Job, argv []string, o consoleOptions, localTop string) error {
	guest := &pb.GuestProcess{Argv: argv, Terminal: o.chooseTerminal(e)}
	if err := checkText(guest); err != nil {
		return err
	}
	forwarder, err := o.listenForForwards()
	if err != nil {
		return err
	}
	defer forwarder.stopForwarding()
	interrupt := make(chan syscall.Signal, 1)
	ctx, a := e.beginAttachment(ctx, func(_ context.Context, stop *stopRequest) error {
		interrupt <- cmp.Or(stop.signal, syscall.SIGHUP)
		return nil
	})
	if err := forwarder.startInRunningJob(ctx, cl, job.Id, a.printLine, interrupt); err != nil {
		return a.endAttachment(nil, err)
	}
	local := a.newConsole(guest.Terminal != nil, localTop, o.localPaths)
	local.Interrupt = interrupt
	if guest.Terminal != nil && tty.File(e.stdin) != nil {
		a.readKeysBeforeStart(&local)
	}
	return a.endAttachment(cl.AttachGuest(ctx, job, guest, local))
}
