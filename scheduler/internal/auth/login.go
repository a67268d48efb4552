package auth

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/internal/idtoken"
)

var (
	errLoginEnded = stateRefusal{newRefusal(reason.Unauthenticated, "the login has ended (people log in again with `weir login`)")}

	// errLoginMoved makes the client open its stream again, with the rights of its new rule.
	errLoginMoved = newRefusal(reason.Busy, "the login has moved to a rule with other rights: try again")
)

// maxLoginBytes leaves room for the other fields beside the identity token.
const maxLoginBytes = idtoken.MaxTokenBytes + 1024

// checkLoginRequest refuses an oversized or malformed login on any node, before it is forwarded.
func checkLoginRequest(req *pb.LogInRequest) error {
	if _, err := ParseIdentityToken(req.IdentityToken); err != nil {
		return err
	}
	if size := proto.Size(req); size > maxLoginBytes {
		return newRefusal(reason.Denied, "the login has %d bytes; the limit is %d", size, maxLoginBytes)
	}
	return nil
}

// ParseIdentityToken is idtoken.Parse, with a refusal as its error.
func ParseIdentityToken(text string) (idtoken.Token, error) {
	token, err := idtoken.Parse(text)
	if err != nil {
		return token, newRefusal(reason.Denied, "%v", err)
	}
	return token, nil
}

// IsClusterNew reports whether the state has no capabilities at all, as before the restore of a lost cluster.
func (g *Guard) IsClusterNew() (isNew bool) {
	g.State.View(func(s *fsm.State) { isNew = hasNoCapabilities(s) })
	return isNew
}

// AuditLogin records a login in the leader's log.
func (g *Guard) AuditLogin(ctx context.Context, rule *fsm.Capability, who string) {
	g.audit.Info("logged in", "who", rule.ID, "remote", From(ctx).Remote, "client", rule.Client, "identity", who)
}

// isAbandoned reports whether a caller has gone while this node was catching up to check its token. That is
// no refusal, and it is common on a follower that lags behind the login of a short command.
func isAbandoned(ctx context.Context, err error) bool {
	refusal, ok := errors.AsType[*fsm.Refusal](err)
	return ok && refusal.Kind == reason.NoLeader && ctx.Err() != nil
}

// HasLostAccess reports whether the capability of the call with the context ctx has stopped working. A login may
// have moved to another rule since the call began, and one that has merely ended may come back.
func (g *Guard) HasLostAccess(ctx context.Context) bool {
	token, _ := bearerToken(ctx) // the token was parsed when the call began
	found := g.findCapability(token)
	if found.capability == nil {
		return From(ctx).Login == ""
	}
	return found.refusal != nil
}

// endLapsedStreams ends the streams of logins that have ended, or whose rule was revoked, and those of
// expired capabilities. A stream may be registered under a rule that its login has left.
func (g *Guard) endLapsedStreams() {
	for _, id := range g.streams.capabilityIDs() {
		if g.isRule(id) || g.hasExpired(id) {
			g.recheckStreamsOf(id)
		}
	}
}

func (g *Guard) isRule(id string) (isRule bool) {
	g.State.View(func(s *fsm.State) {
		c, ok := s.Capability(id)
		isRule = ok && c.Trust != nil
	})
	return isRule
}

// coversRights reports whether a rule allows all that a login could do when it opened a stream.
func coversRights(rule *fsm.Capability, admitted *Identity) bool {
	lacksPool := func(pool string) bool { return !slices.Contains(rule.Pools, pool) }
	return rule.Client == admitted.Client && !slices.ContainsFunc(admitted.Pools, lacksPool)
}
