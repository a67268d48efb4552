package buildlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// unavailableError returns an error after which another node, or a later try, may succeed.
func unavailableError(format string, args ...any) error {
	return status.Errorf(codes.Unavailable, format, args...)
}

// errSplit means that an answer does not continue where the last one ended.
var errSplit = errors.New("the answer does not start at the reader's offset")

// errBehind means that a node answers for a complete log as if it were incomplete.
var errBehind = errors.New("it does not know yet that the log is complete")

// errSilent means that a node has a log but sends nothing.
var errSilent = errors.New("it has sent nothing for seconds")

func stallError(ctx context.Context) error {
	if context.Cause(ctx) == errSilent {
		return errSilent
	}
	return nil
}

// proxyFrom forwards the log from another node, starting at the reader's offset. done means that the
// reader has had the last message, or that err should go to the reader. whole means that the node has
// the entire log, so silence indicates a hang: the reader then tries the next node without waiting
// for the connection to break.
func (r *reader) proxyFrom(ctx context.Context, from raftnode.NodeID, whole bool) (done bool, err error) {
	conn, err := r.Peers.Conn(string(from))
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var stall *time.Timer
	if whole {
		stall = time.AfterFunc(timelimit.LogRead.At(r.RoundTrip), func() { cancel(errSilent) })
		defer stall.Stop()
	}
	stream, err := pb.NewJobServiceClient(conn).ReadLog(ctx, &pb.ReadLogRequest{
		Job:      uint64(r.job),
		Attempt:  uint32(r.attempt),
		Offset:   r.offset,
		Follow:   r.follow,
		PassedOn: true,
		Packed:   r.acceptsPacked,
		Times:    r.wantsTimes,
	})
	if err != nil {
		return false, cmp.Or(stallError(ctx), err)
	}
	for began := time.Now(); ; {
		d, err := stream.Recv()
		if err := stallError(ctx); err != nil {
			return false, err
		}
		if stall != nil {
			stall.Stop() // time spent sending to a slow reader is not a stall
		}
		if time.Since(began) > followWait {
			r.unservedSince = time.Time{} // The other node served the stream for a while, even if it had no new bytes.
		}
		if errors.Is(err, io.EOF) {
			return false, io.ErrUnexpectedEOF
		}
		if err != nil {
			return isDefinitive(err), err
		}
		if whole && (d.IncompleteWhy != "" || d.Note != "") {
			return false, errBehind
		}
		if done, err := r.forwardMessage(d); done || err != nil {
			return !errors.Is(err, errSplit), err
		}
		if stall != nil {
			stall.Reset(timelimit.LogRead.At(r.RoundTrip))
		}
	}
}

// forwardMessage forwards one message to the reader.
func (r *reader) forwardMessage(d *pb.LogData) (done bool, err error) {
	r.lease = d.Lease
	if r.offset < 0 {
		r.offset = d.Offset
	}
	n := len(d.Data)
	if len(d.Packed) > 0 {
		if n, err = logpack.Len(d.Packed); err != nil {
			return false, err
		}
	}
	if n > 0 {
		if d.Offset != r.offset {
			return false, fmt.Errorf("%w: at %d, not %d", errSplit, d.Offset, r.offset)
		}
		r.useTimes(d.Times)
		return false, r.sendBytes(d.Data, d.Packed, int64(n))
	}
	return d.Complete || d.IncompleteWhy != "", r.sendMessage(d)
}

// isDefinitive reports whether another node would give the same answer.
func isDefinitive(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.PermissionDenied:
		return true
	}
	return false
}

// readFromHolders reads a complete log from its holders or, failing that, from any node that has it.
func (r *reader) readFromHolders(ctx context.Context, log *pb.LogInfo) (done bool, err error) {
	var errs []error
	order := r.orderSources(log)
	for _, id := range order {
		done, err := r.proxyFrom(ctx, id, true)
		if done || ctx.Err() != nil {
			return true, err
		}
		errs = append(errs, fmt.Errorf("node %s: %w", r.nodeName(id), err))
	}
	return r.handleUnavailableLog(ctx, log, order, unavailableError("no node sends the %s: %v", logName(r.logKey()), errors.Join(errs...)))
}

// A node that has the log but does not answer may only be restarting. A reader waits
// holderDownTimeout for it, or holderDownFollowTimeout if the reader follows the log.
const (
	holderDownTimeout       = 2 * time.Second
	holderDownFollowTimeout = 4 * time.Second
)

// handleUnavailableLog decides what to answer if no other node sends a complete log: that it has expired, or
// that the nodes that have it are down. cause is why it was not sent.
func (r *reader) handleUnavailableLog(ctx context.Context, log *pb.LogInfo, others []raftnode.NodeID, cause error) (done bool, err error) {
	key := r.logKey()
	here := r.statLog(key)
	found := r.queryLogStatuses(ctx, others, []store.Key{key})
	has := here.Complete
	evicted := here.Expired
	var silent []raftnode.NodeID
	for _, id := range others {
		logs, ok := found[id]
		if !ok {
			silent = append(silent, id)
			continue
		}
		has = has || logs[0].Sealed
		evicted = evicted || logs[0].Expired
	}
	switch {
	case ctx.Err() != nil:
		return true, context.Cause(ctx)
	case has, len(silent) == 0 && !evicted && !r.predatesRestore():
		return false, r.waitToRetry(ctx, cause)
	case len(silent) == 0:
		return true, r.expiredError()
	}
	why := r.describeDownNodes(log, silent)
	wait := holderDownTimeout
	if r.follow {
		wait = holderDownFollowTimeout
	}
	if !r.unservedSince.IsZero() && time.Since(r.unservedSince) > wait {
		if 2*len(silent) < len(others)+1 {
			return true, r.sendIncomplete("%s", why)
		}
		// Return a retryable error, because this node may be the one that is cut off.
		return true, unavailableError("%s", why)
	}
	return false, r.waitToRetry(ctx, unavailableError("%s", why))
}

// describeDownNodes names the silent nodes that may have the log.
func (r *reader) describeDownNodes(log *pb.LogInfo, silent []raftnode.NodeID) string {
	var names, holders []string
	for _, id := range silent {
		names = append(names, r.nodeName(id))
		if slices.Contains(log.Holders, string(id)) {
			holders = append(holders, r.nodeName(id))
		}
	}
	has := "may have"
	them := names
	if len(holders) > 0 {
		has = "had"
		them = holders
	}
	do := "does"
	one := "it"
	if len(them) > 1 {
		do = "do"
		one = "one of them"
	}
	return fmt.Sprintf("no node that answers has the %s; %s %s it but %s not answer: restart %s, then read on ('weir status' shows the nodes)",
		logName(r.logKey()), strings.Join(them, " and "), has, do, one)
}

// orderSources returns the other members in the order in which to read from them: the log's
// recorded holders first, and within each group the nodes of this zone first.
func (r *reader) orderSources(log *pb.LogInfo) (ids []raftnode.NodeID) {
	for _, m := range r.Peers.Members() {
		if m.ID != r.Self {
			ids = append(ids, m.ID)
		}
	}
	later := func(id raftnode.NodeID) int {
		if slices.Contains(log.Holders, string(id)) {
			return 0
		}
		return 1
	}
	ids = r.readLayout().ownZoneFirst(ids)
	slices.SortStableFunc(ids, func(a, b raftnode.NodeID) int { return cmp.Compare(later(a), later(b)) })
	return ids
}
