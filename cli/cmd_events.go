package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/joblookup"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// eventsOptions holds the flags of weir events.
type eventsOptions struct {
	from   uint64
	skip   uint32
	pool   string
	kinds  []string
	follow bool
	limit  uint32
}

// eventKinds lists the kinds of events for help and shell completion. Nodes may know more kinds.
var eventKinds = []string{
	"attempt-ended", "capability-created", "capability-revoked", "client-changed", "job-backoff", "job-cancelling",
	"job-ended", "job-queued", "job-started", "leader-changed", "pool-changed", "pool-deleted", "worker-connected",
	"worker-disconnected", "worker-forgotten", "worker-paused", "worker-pruned", "worker-registered",
}

func newEvents(e *cmdenv.Env) *cobra.Command {
	var o eventsOptions
	c := &cobra.Command{
		Use: "events", Short: "Show events of jobs, workers, pools and leaders",
		Long: "Show the latest events, in the order of the cluster's log. With -f, weir keeps running and shows new events; no event is " +
			"missed or repeated when a node fails or the leader changes.\n\n" +
			"Each line starts with the event's place in the log, INDEX/POSITION, which is the same on every node. To continue " +
			"after an event, use --from INDEX --skip POSITION+1. Each node keeps the last 65,536 events. If weir reads more " +
			"slowly than events happen, it ends with exit code 4 and says where to continue.\n\n" +
			"With -o json=v2, each event is a JSON object on one line.\n\nKinds: " + strings.Join(eventKinds, ", ") + ".",
		Example: "  weir events\n  weir events -f --pool linux\n" +
			"  weir events -f --kind leader-changed,worker-disconnected\n  weir events --from 4711 -o json=v2",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return o.run(c.Context(), e) },
	}
	e.AddClientFlags(c)
	e.AddOutputFlag(c, &pb.Event{})
	c.Flags().Uint64Var(&o.from, "from", 0, "start at this `index` of the log (default with -f: now)")
	c.Flags().Uint32Var(&o.skip, "skip", 0, "with --from: skip this `number` of events at that index")
	c.Flags().StringVar(&o.pool, "pool", "", "only events of this `pool`")
	c.Flags().StringSliceVar(&o.kinds, "kind", nil, "only events of these `kinds`; separate them with commas or repeat the flag")
	c.Flags().BoolVarP(&o.follow, "follow", "f", false, "keep running and show new events")
	c.Flags().Uint32VarP(&o.limit, "limit", "n", 50, "`number` of events to show without -f and --from")
	e.AddNodeFlag(c)
	_ = c.RegisterFlagCompletionFunc("pool", completePools(e))
	_ = c.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(eventKinds, cobra.ShellCompDirectiveNoFileComp))
	return c
}

// errEndOfEvents is returned by a callback to stop reading events. It does not mean failure.
var errEndOfEvents = errors.New("that was all")

// run prints events. With --follow it keeps printing new ones. Otherwise it prints those from --from to the
// present end of the log, or the latest ones if --from is not given.
func (o *eventsOptions) run(ctx context.Context, e *cmdenv.Env) error {
	switch {
	case o.limit == 0:
		return cmdenv.UsageError("--limit 0: want at least 1")
	case o.skip > 0 && o.from == 0:
		return cmdenv.UsageError("--skip needs --from")
	}
	// jobs holds the jobs that the events mention, by id. It stays empty when events are streamed,
	// because looking up the jobs would take too long.
	var jobs map[uint64]*pb.Job
	print, err := cmdenv.LinePrinter(e, func(ev *pb.Event) string {
		if what := ui.DescribeJob(jobs[ev.Job], 40); what != "" {
			return eventLine(ev) + ": " + what
		}
		return eventLine(ev)
	})
	if err != nil {
		return err
	}
	// With --node, read from that node even if it is not the leader. Any node can serve events, and
	// the user should learn if the chosen node lags.
	e.Stale = len(e.NodeAddresses) > 0
	return e.WithNotifyingClient(func(cl *client.Client) error {
		if o.follow {
			return o.readEvents(ctx, cl, o.from, math.MaxUint64, print)
		}
		end, err := endOfLog(ctx, cl)
		if err != nil {
			return err
		}
		if o.from > 0 {
			return o.readEvents(ctx, cl, o.from, end, print)
		}
		latest, err := o.findLatest(ctx, cl, end)
		if err == nil && e.Output == "text" {
			jobs = joblookup.ByID(ctx, cl.Jobs(), jobsOfEvents(latest))
		}
		for i := 0; i < len(latest) && err == nil; i++ {
			err = print(latest[i])
		}
		return err
	})
}

// readEvents calls each for every event whose Raft log index is at least from and less than end.
func (o *eventsOptions) readEvents(ctx context.Context, cl *client.Client, from, end uint64, each func(*pb.Event) error) error {
	req := &pb.WatchEventsRequest{From: from, Skip: o.skip, Pool: o.pool, Kinds: o.kinds}
	err := cl.RetryFor(cmdenv.OutageTimeout).Events(ctx, req, func(batch *pb.Events) error {
		for _, event := range batch.Events {
			if event.Index >= end {
				return errEndOfEvents
			}
			if err := each(event); err != nil {
				return err
			}
		}
		if batch.From >= end {
			return errEndOfEvents
		}
		return nil
	})
	if errors.Is(err, errEndOfEvents) {
		return nil
	}
	return err
}

// findLatest returns the last o.limit events before the log index end. Nodes do not report how far
// back they keep events, so it starts early and moves the start forward until the node no longer
// answers that the events have expired.
func (o *eventsOptions) findLatest(ctx context.Context, cl *client.Client, end uint64) (latest []*pb.Event, err error) {
	const maxEntries = 65_536
	for from := end - min(end-1, maxEntries); from < end; from += max((end-from)/8, 1) {
		latest = nil
		err = o.readEvents(ctx, cl, from, end, func(event *pb.Event) error {
			latest = append(latest[max(len(latest)+1-int(o.limit), 0):], event)
			return nil
		})
		if client.Reason(err) != reason.Expired {
			return latest, err
		}
	}
	return nil, nil
}

func jobsOfEvents(events []*pb.Event) (ids []uint64) {
	for _, event := range events {
		if event.Job != 0 {
			ids = append(ids, event.Job)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// endOfLog returns the log index after the newest event. It subscribes to new events, and takes the
// index at which the node says that they start.
func endOfLog(ctx context.Context, cl *client.Client) (end uint64, err error) {
	err = cl.Events(ctx, &pb.WatchEventsRequest{}, func(batch *pb.Events) error {
		end = batch.From
		return errEndOfEvents
	})
	if errors.Is(err, errEndOfEvents) {
		err = nil
	}
	return end, err
}

func eventLine(ev *pb.Event) string {
	parts := []string{fmt.Sprintf("%d/%d", ev.Index, ev.Position), ui.FormatTimeOfDay(ev.AtMs), ev.Kind}
	if ev.Job != 0 {
		parts = append(parts, fmt.Sprintf("job %d", ev.Job))
	}
	if ev.Outcome != pb.OutcomeKind_OUTCOME_UNSPECIFIED {
		parts = append(parts, ui.OutcomeKind(ev.Outcome))
	}
	for _, p := range []struct{ name, value string }{{"pool", ev.Pool}, {"worker", ev.Worker}, {"client", ev.Client}, {"node", ev.Node}} {
		if p.value != "" {
			parts = append(parts, p.name+" "+p.value)
		}
	}
	if ev.Attempt > 1 {
		parts = append(parts, fmt.Sprintf("attempt %d", ev.Attempt))
	}
	if ev.Message != "" {
		parts = append(parts, "- "+ev.Message)
	}
	return ui.Clean(strings.Join(parts, " "))
}
