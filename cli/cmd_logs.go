package cli

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

type logsOptions struct {
	follow   bool
	from     int64
	tail     int
	times    bool
	attempt  uint32
	retryFor time.Duration
}

func newLogs(e *cmdenv.Env) *cobra.Command {
	var o logsOptions
	c := &cobra.Command{
		Use:   "logs ID",
		Short: "Print a job's log",
		Long: "Print a job's log exactly as the build wrote it, even if its worker no longer exists. If the log is " +
			"incomplete, a message on standard error says where the rest is, and the exit code is 8. Ctrl-C does not affect " +
			"the job.\n\n" +
			"The times of --timestamps are in UTC, by the worker's clock. They are exact after a pause and where a section " +
			"begins. Other lines may show the time of a line shortly before them.",
		Example: "  weir logs -f 42\n  weir logs --tail 50 42\n  weir logs --timestamps 42",
		Args:    cobra.ExactArgs(1), ValidArgsFunction: completeJobs(e),
		RunE: func(c *cobra.Command, args []string) error { return runLogs(c, e, o, args[0]) },
	}
	e.AddClientFlags(c)
	c.Flags().BoolVarP(&o.follow, "follow", "f", false,
		"wait for more output until the job finishes, or with --attempt until that log is complete")
	c.Flags().IntVarP(&o.tail, "tail", "n", 0, "start this many `lines` before the end (default: print all)")
	c.Flags().BoolVarP(&o.times, "timestamps", "t", false, "begin each line with the time at which it was written")
	c.Flags().Int64Var(&o.from, "from", 0, "start at this `byte`; a negative number counts from the end")
	c.Flags().DurationVar(&o.retryFor, "retry-for", cmdenv.DefaultRetryFor,
		"with -f: longest `time` to wait for a cluster that does not answer")
	c.Flags().Uint32Var(&o.attempt, "attempt", 0, "`number` of the attempt (default: the latest with a log)")
	e.AddStaleFlag(c)
	return c
}

// runLogs prints the log of one attempt. With --follow and without --attempt, it goes on to the job's later
// attempts. It exits with ExitIncomplete if the last log that it prints is incomplete.
func runLogs(c *cobra.Command, e *cmdenv.Env, o logsOptions, arg string) error {
	id, err := jobview.ParseID(arg)
	if err != nil {
		return err
	}
	hasTail := c.Flags().Changed("tail")
	if o.tail < 0 {
		return cmdenv.UsageError("--tail %d: give a number of lines, or leave the flag out for the whole log", o.tail)
	}
	if hasTail && c.Flags().Changed("from") {
		return cmdenv.UsageError("--tail and --from both say where to start: give one of them")
	}
	ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	retryFor := client.DefaultRetryFor
	if o.follow {
		retryFor = o.retryFor
	}
	cl, err := e.NewClient(client.Options{RetryFor: retryFor, Notice: e.PrintNotice})
	if err != nil {
		return err
	}
	defer cl.Close()
	req := &pb.ReadLogRequest{Job: id, Attempt: o.attempt, Offset: o.from, Follow: o.follow, Stale: e.Stale, Times: o.times}
	if hasTail {
		// With --follow, a missing log is not an error: the attempt may not have started yet.
		err := jobview.SeekLastLines(ctx, cl.Tail, req, o.tail)
		isLogAwaited := o.follow && client.Reason(err) == reason.NotFound
		if err != nil && ctx.Err() == nil && !isLogAwaited {
			return err
		}
	}
	write := logWriter(e, o.times)
	for {
		attempt, why, err := printLog(ctx, e, cl, req, write)
		followsRetries := o.follow && o.attempt == 0
		if err == nil && followsRetries && attempt > 0 {
			req.Attempt, err = nextAttempt(ctx, e, cl, id, attempt)
		}
		switch {
		case ctx.Err() != nil:
			return cmdenv.WithExitCode(cmdenv.ExitInterrupted, cmdenv.MarkReported(ctx.Err()))
		case err != nil:
			return err
		// The job has a new attempt. Print its log from the start.
		case req.Attempt > attempt:
			req.Offset = 0
		case why != "" && attempt == 0:
			return cmdenv.WithExitCode(cmdenv.ExitIncomplete, errors.New(why))
		case why != "":
			return cmdenv.WithExitCode(cmdenv.ExitIncomplete, fmt.Errorf("the log is incomplete: %s", why))
		default:
			return nil
		}
		if why != "" {
			e.PrintStatus("the log of attempt %d is incomplete: %s", attempt, why)
		}
	}
}

// logWriter returns a function that prints the data of a log, with or without times.
func logWriter(e *cmdenv.Env, times bool) func(*pb.LogData) error {
	if times {
		warn := func() {
			e.PrintStatus("no times are known for some or all lines: an older weir ran the job, or its worker is away")
		}
		return (&jobview.Timestamper{To: e.Stdout, Warn: warn}).WriteData
	}
	return func(d *pb.LogData) error {
		_, err := e.Stdout.Write(d.Data)
		return err
	}
}

// printLog prints the log of one attempt. It returns the attempt's number and, for an incomplete log, the reason.
func printLog(
	ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.ReadLogRequest, write func(*pb.LogData) error,
) (attempt uint32, why string, err error) {
	err = cl.Tail(ctx, req, func(d *pb.LogData) error {
		attempt = d.Attempt
		why = d.IncompleteWhy
		if d.Note != "" {
			e.PrintStatus("%s", d.Note)
		}
		return write(d)
	})
	return attempt, why, err
}

// nextAttempt waits until a job has an attempt after the given one. It returns 0 if the job finishes instead.
func nextAttempt(ctx context.Context, e *cmdenv.Env, cl *client.Client, id uint64, last uint32) (next uint32, err error) {
	// A finished job never changes, so a stale read is enough and works without a leader.
	j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id, Stale: true})
	finished := err == nil && j.State == pb.JobState_JOB_STATE_SETTLED && jobview.LastAttempt(j).GetNumber() <= last
	if finished || client.Reason(err) == reason.Expired {
		return 0, nil
	}
	shown := &jobview.ProgressPrinter{Env: e, Reported: map[string]bool{}, Attempt: last - 1}
	found := errors.New("found")
	err = cl.Watch(ctx, &pb.WatchRequest{Id: id}, func(ev *pb.JobEvent) error {
		if a := jobview.LastAttempt(ev.Job); a.GetNumber() > last || (a.GetOutcome() != nil && ev.Job.State != pb.JobState_JOB_STATE_SETTLED) {
			if err := shown.Event(ev); err != nil {
				return err
			}
		}
		for _, a := range ev.Job.Attempts {
			if a.Number > last {
				next = a.Number
				return found
			}
		}
		return nil
	})
	if errors.Is(err, found) {
		err = nil
	}
	return next, err
}
