package auth

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

func (g *Guard) auditRefusal(id Identity, method string, err error) {
	kind := ""
	if r, ok := errors.AsType[*fsm.Refusal](err); ok {
		kind = string(r.Kind)
	}
	if g.limiter.shouldLog(id.Name(), id.Remote, kind, err.Error(), time.Now()) {
		g.audit.Warn("refused", "who", id.Name(), "remote", id.Remote, "method", method, "kind", kind, "reason", err)
	}
}

// Alert writes an audit line for a connection that was refused before it could make a call.
func (g *Guard) Alert(remote, what string) {
	const kind = "connection"
	if g.limiter.shouldLog("unknown", remote, kind, what, time.Now()) {
		g.audit.Warn("refused", "who", "unknown", "remote", remote, "kind", kind, "reason", what)
	}
}

// auditSuppressed writes one line for each group of suppressed refusals whose window has ended. The
// zero time ends every window.
func (g *Guard) auditSuppressed(now time.Time) {
	for _, s := range g.limiter.takeSummaries(now) {
		g.audit.Warn("refused again", "who", s.who, "remote", s.host, "kind", s.kind, "more", s.suppressed, "last_reason", s.last)
	}
}

// Audit is the interceptor that records administrative changes, and calls that a handler
// denied. It must come after the interceptors that may forward the call to another node.
func (g *Guard) Audit(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	reply, err := next(ctx, req)
	id := From(ctx)
	if isDenied(err) {
		g.auditRefusal(id, info.FullMethod, err)
		return reply, err
	}
	if !methodRules[info.FullMethod].change || (err == nil && isJoinPending(reply)) {
		return reply, err
	}
	args := []any{"who", id.Name(), "remote", id.Remote, "method", info.FullMethod, "target", formatTarget(req)}
	if err != nil && info.FullMethod == pb.Membership_Join_FullMethodName && !g.limiter.shouldLog(id.Name(),
		id.Remote, "join", err.Error(), time.Now()) {
		return reply, err // Rate-limit failed joins: a joining node retries four times a second.
	}
	if err != nil {
		g.audit.Warn("change failed", append(args, "reason", err)...)
		return reply, err
	}
	g.audit.Info("changed", args...)
	return reply, err
}

// AuditStream is Audit for streams. It records only denied calls, because streams make no
// administrative changes.
func (g *Guard) AuditStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	err := next(srv, ss)
	if isDenied(err) {
		g.auditRefusal(From(ss.Context()), info.FullMethod, err)
	}
	return err
}

// AuditAttach records that the caller has opened a terminal or a second process in a job.
func (g *Guard) AuditAttach(ctx context.Context, c *pb.RecordChange) {
	id := From(ctx)
	g.audit.Info("attached", "who", id.Name(), "remote", id.Remote, "action", c.Action, "job", c.Target, "detail", c.Detail)
}

// isJoinPending reports whether a node that asks to join is not a member yet. It repeats the call
// until it is.
func isJoinPending(reply any) bool {
	join, ok := reply.(*pb.JoinReply)
	return ok && !join.Added
}

func isDenied(err error) bool {
	r, ok := errors.AsType[*fsm.Refusal](err)
	return ok && (r.Kind == reason.Denied || r.Kind == reason.Unauthenticated)
}

// targetFields lists the request fields that identify the target of a change.
var targetFields = []protoreflect.Name{
	"id", "name", "node_id", "address", "member", "to", "pool", "kind", "client", "pools", "use", "remove",
}

// formatTarget formats the targetFields of a request as NAME=VALUE pairs.
func formatTarget(req any) string {
	m, ok := req.(proto.Message)
	if !ok {
		return ""
	}
	var parts []string
	r := m.ProtoReflect()
	for _, name := range targetFields {
		f := r.Descriptor().Fields().ByName(name)
		if f == nil || !r.Has(f) {
			continue
		}
		parts = append(parts, fmt.Sprintf("%s=%s", name, formatField(r, f)))
	}
	return strings.Join(parts, " ")
}

func formatField(r protoreflect.Message, f protoreflect.FieldDescriptor) string {
	v := r.Get(f)
	if f.IsList() {
		var all []string
		for i := range v.List().Len() {
			all = append(all, v.List().Get(i).String())
		}
		return strings.Join(all, ",")
	}
	if f.Enum() == nil {
		return v.String()
	}
	if e := f.Enum().Values().ByNumber(v.Enum()); e != nil {
		return string(e.Name())
	}
	return fmt.Sprint(v.Enum())
}
