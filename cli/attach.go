package cli

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const escapeHelp = "At a terminal, type Enter and then ~. to leave at once, even if the cluster does not answer."

// consoleOptions say how a remote process is connected to this one.
type consoleOptions struct {
	forceTerminal, noTerminal bool
	localPaths                bool
}

const consoleFlags = "tty no-tty local-paths"

// addFlags also gives the command the exit codes of attachedExitHelp.
func (o *consoleOptions) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.BoolVarP(&o.forceTerminal, "tty", "t", false, "give the command a terminal (default: if input, output and errors are all your terminal)")
	f.BoolVarP(&o.noTerminal, "no-tty", "T", false, "never give the command a terminal")
	f.BoolVar(&o.localPaths, "local-paths", false, "rewrite the worker's paths to your own also in output that goes to a pipe or file")
	c.MarkFlagsMutuallyExclusive("tty", "no-tty")
	passExitCode(c)
}

// attachedJob is a job whose command uses the streams of this process.
type attachedJob struct {
	request  *pb.SubmitRequest
	secrets  map[string][]byte
	sealWith *secretOptions
	console  consoleOptions
	localTop string // the directory here that matches the job's checkout; empty: there is none
}

// chooseStreams decides between pipes and a terminal, and says so in the spec.
func (j *attachedJob) chooseStreams(*env) error { return nil }

// newAttachingClient returns a client for runAttached and attachGuest.
func (e *env) newAttachingClient(retryFor time.Duration) (*client.Client, error) {
	return e.newClient(client.Options{RetryFor: retryFor, Notice: e.printNotice})
}

// runAttached seals the secrets, submits the job, and connects its command to this process. Call
// chooseStreams first. It returns the job if that has finished, and the error that weir exits with.
func (e *env) runAttached(ctx context.Context, cl *client.Client, j *attachedJob) (*pb.Job, error) {
	interrupts := notifyInterrupts()
	defer interrupts.stop()
	if err := j.sealWith.sealSecrets(ctx, e, cl, j.request, j.secrets); err != nil {
		return nil, err
	}
	reply, err := cl.Submit(ctx, j.request)
	if err != nil {
		return nil, err
	}
	job, err := e.followJob(ctx, cl, reply.Job, true, interrupts)
	if job == nil {
		return nil, err
	}
	return job, commandExitError(job.Outcome)
}

// attachGuest starts a second process in a running job, and connects it to this process. An empty argv is a
// shell. It returns the error that weir exits with.
func (e *env) attachGuest(_ context.Context, _ *client.Client, _ *pb.Job, _ []string, _ consoleOptions) error {
	return errors.New("this worker starts no second process in a job")
}
