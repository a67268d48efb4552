package auth

import (
	"context"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/proto/pb"
)

// Unary is the interceptor of unary calls.
func (g *Guard) Unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	id, err := g.admitCall(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	if login, ok := req.(*pb.LogInRequest); ok {
		if err := checkLoginRequest(login); err != nil {
			g.auditRefusal(id, info.FullMethod, err)
			return nil, err
		}
	}
	if id.expiryWarning != "" {
		_ = grpc.SetHeader(ctx, id.warningHeader()) // fails only if the caller has gone
	}
	return next(With(ctx, id), req)
}

// Stream is the interceptor of streams. When its capability is revoked, a stream ends at once,
// even if its handler is blocked: gRPC unblocks the handler after it has sent the status.
func (g *Guard) Stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	id, err := g.admitCall(ss.Context(), info.FullMethod)
	if err != nil {
		return err
	}
	if id.expiryWarning != "" {
		_ = ss.SetHeader(id.warningHeader()) // fails only if the caller has gone
	}
	s := newStream(ss, id, g.State)
	s.restores = info.FullMethod == pb.BackupService_Restore_FullMethodName
	defer s.end(context.Canceled)
	defer g.streams.registerStream(id.Capability, s)()
	if g.IsRevoked(id.Capability) { // The capability may have been revoked before the stream was registered.
		err := revokedError(id.Capability)
		g.auditRefusal(id, info.FullMethod, err)
		return g.confirmEnd(s, err)
	}
	return g.confirmEnd(s, g.streams.runHandler(s, func() error { return next(srv, s) }))
}
