package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/membercall"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// initialAnswerTimeout is how long a node may take to answer a call that can also be sent to another node. It
// doubles after each node that did not answer. gRPC itself takes 15 s to notice a node that hangs.
const initialAnswerTimeout = 2 * time.Second

// outcomeTimeout is longer than any node takes to report the outcome of a call.
const outcomeTimeout = 5 * time.Second

var errLate = errors.New("the node has not answered in time")

// unaryCall is one unary call, and what its tries have shown so far.
type unaryCall struct {
	method       string
	args, reply  any
	opts         []grpc.CallOption
	isIdempotent bool // the call can be sent twice

	answerTimeout time.Duration // how long an idempotent call waits for one node
	history       *retryHistory
	err           error // of the latest try
}

func newUnaryCall(method string, args, reply any, opts []grpc.CallOption) *unaryCall {
	call := &unaryCall{
		method:        method,
		args:          args,
		reply:         reply,
		opts:          opts,
		isIdempotent:  mayRepeat(method, args),
		answerTimeout: initialAnswerTimeout,
		history:       &retryHistory{},
	}
	for _, option := range opts {
		if history, ok := option.(*retryHistory); ok {
			call.history = history
			call.answerTimeout = outcomeTimeout
			break
		}
	}
	return call
}

// invokeWithRetries tries a call for one period. A client with the default period tries for a second
// one if the nodes then report a leader or an election, or are too distant to report in time.
func (c *Client) invokeWithRetries(ctx context.Context, call *unaryCall) error {
	t := c.newRetryState(ctx)
	defer t.stop()
	defer c.warnIfSlow(t)()
	err := c.invokeForOnePeriod(ctx, t, call)
	mayGetSecondPeriod := c.outlastsElection && call.mayTryAgain()
	if mayGetSecondPeriod && (showsWorkingMajority(err) || c.showsDistantNodes(err)) {
		t.restartPeriod(c.retryFor)
		call.prepareNextTry()
		err = c.invokeForOnePeriod(ctx, t, call)
	}
	return err
}

// invokeForOnePeriod tries a call until a node's answer is final. If the period ends first, it asks
// the nodes what is wrong, and returns their explanation.
func (c *Client) invokeForOnePeriod(ctx context.Context, t *retryState, call *unaryCall) error {
	for {
		call.err = c.invokeOnce(t, call)
		isOutOfTime := call.hasRunOutOfTime(t)
		if !isOutOfTime && !call.mayTryAgain() {
			return call.explainFinalError()
		}
		cause := call.chooseCause(t, isOutOfTime)
		if isOutOfTime || !t.pauseForRetry(cause) {
			return call.history.annotateError(c.explainUnavailable(ctx, cause))
		}
		call.prepareNextTry()
	}
}

// invokeOnce sends a call to one node. If the call is idempotent, it gives up on a node that does not
// answer in time.
func (c *Client) invokeOnce(t *retryState, call *unaryCall) error {
	n, err := c.pool.readyNode(t.ctx)
	if err != nil {
		return err
	}
	t.allowForSlowLine()
	timeout := call.answerTimeout + delaysPerStep*t.line.recentDelay()
	period := t.ctx
	isLong := call.mayOutlastPeriod(t)
	if isLong {
		period = t.whole
		timeout += timelimit.MemberCall.At(timelimit.WAN)
	}
	report, isReport := call.args.(*pb.ReportPoolRequest)
	mayBeSlow := isReport && !call.hasSeenOutage()
	if mayBeSlow {
		period = t.whole
	}
	ctx, end := context.WithCancelCause(period)
	defer end(nil)
	if call.isIdempotent || isLong {
		// Use a timer, not a context deadline. The node would see a deadline and stop waiting for a
		// leader too early.
		late := time.AfterFunc(timeout, func() { end(errLate) })
		defer late.Stop()
		if mayBeSlow {
			defer c.pool.extendIfServing(ctx, n, report, timeout/2, func() { late.Reset(max(timeout, outcomeTimeout)) })()
		}
	}
	if call.isIdempotent && !isLong { // a long call may itself replace the leader
		defer c.pool.watchForReplacement(ctx, n, func() { end(errNodeReplaced) })()
	}
	var header metadata.MD
	sent := time.Now()
	opts := append([]grpc.CallOption{grpc.Header(&header)}, call.opts...)
	err = n.conn.Invoke(c.pool.outgoingContext(ctx), call.method, call.args, call.reply, opts...)
	c.notices.reportHeader(header)
	if err != nil && context.Cause(ctx) == errLate {
		err = status.Errorf(codes.DeadlineExceeded, "the node at %s has not answered within %v", n.addr, timeout)
	}
	if err != nil && context.Cause(ctx) == errNodeReplaced {
		err = status.Errorf(codes.Unavailable, "the node at %s is silent, and another one leads", n.addr)
	}
	err = c.pool.doubtRefusal(t.ctx, n, err)
	if call.method != pb.AdminService_LogIn_FullMethodName {
		err = c.recoverLogin(t.whole, err, sent)
	}
	if err != nil && canTryOtherNode(err) {
		c.pool.deprioritizeNode(n)
	}
	return err
}

// mayOutlastPeriod reports whether the next try gets as long as distant members may need. After a node has
// found no leader, the period holds again, so that an outage is still reported promptly.
func (call *unaryCall) mayOutlastPeriod(t *retryState) bool {
	isOutage := Reason(t.last) == reason.NoLeader && time.Until(t.deadline) < DefaultRetryFor/2
	return membercall.IsLong(call.args) && !isOutage
}

// mayTryAgain reports whether the latest try has failed in a way that allows another.
func (call *unaryCall) mayTryAgain() bool {
	return call.err != nil && isRetryable(call.isIdempotent, call.err)
}

// explainFinalError returns the error of a try that is not repeated. If the connection broke, gRPC does
// not say what that means for the request.
func (call *unaryCall) explainFinalError() error {
	if status.Code(call.err) != codes.Unavailable || Reason(call.err) != "" {
		return call.err
	}
	return fmt.Errorf("a node went away before the answer came (%w), so the request may or may not have taken effect: "+
		"check that before you repeat it", call.err)
}

func (call *unaryCall) hasTimedOut() bool { return status.Code(call.err) == codes.DeadlineExceeded }

// hasSeenOutage reports whether the latest try has met a silent node, or one without a leader.
func (call *unaryCall) hasSeenOutage() bool {
	return call.hasTimedOut() || Reason(call.err) == reason.NoLeader
}

// hasRunOutOfTime reports whether the end of the period has cut the latest try short.
func (call *unaryCall) hasRunOutOfTime(t *retryState) bool {
	if !call.hasTimedOut() {
		return false
	}
	// The node gets the period's deadline, and may report that it has passed before this client
	// notices. A call that is not idempotent has no other timeout.
	isReportedByNode := !call.isIdempotent && Reason(call.err) == ""
	return t.hasEnded() || isReportedByNode
}

// chooseCause returns the error to tell the user. If the latest try has failed only because the
// period was ending, the error of the try before it says more.
func (call *unaryCall) chooseCause(t *retryState, isOutOfTime bool) error {
	if !call.isIdempotent || t.last == nil {
		return call.err
	}
	if isOutOfTime || (t.isNearDeadline() && Reason(t.last) == reason.StoreBroken) {
		return t.last
	}
	return call.err
}

// prepareNextTry records the failure of the latest try.
func (call *unaryCall) prepareNextTry() {
	call.history.recordFailure(call.err)
	if call.hasTimedOut() {
		call.answerTimeout *= 2
	}
}
