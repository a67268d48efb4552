//go:build linux

package clustersim

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/testenv/issuertest"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// logInSubmitter replaces the client that submits and watches all jobs with one that has logged in, as a CI job does.
func (l *clusterLevel) logInSubmitter() {
	ctx := context.Background()
	_, err := l.admin.Admin().CreateCapability(ctx, &pb.CreateCapabilityRequest{
		Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: "ci", Pools: []string{poolName, witnessPool},
		Trust: &pb.Trust{Issuer: l.issuer.URL, Owners: []string{"4711"}}, TokenSha256: client.TokenHash(capability.NewToken()),
	})
	must(err)
	list, err := l.admin.Admin().ListCapabilities(ctx, &pb.ListCapabilitiesRequest{})
	must(err)
	line, err := capability.NewPublic(list.Audience, l.adminAccess.Addrs(), l.adminAccess.Pins())
	must(err)
	l.submitter, err = client.New(line, client.Options{RetryFor: time.Hour, Agent: office})
	must(err)
	_, err = l.submitter.LogIn(ctx, func(context.Context) (string, error) {
		if l.issuer.IsDown.Load() {
			return "", errors.New("the issuer is down")
		}
		return l.issuer.Sign(list.Audience, issuertest.GitHub("main")), nil
	})
	must(err)
}

func (s *stage) killLeaderBriefly() {
	down := s.begin("kill", s.requireCommit())
	s.requireCommit()
	s.sleep(30 * time.Second)
	down.end()
}

// The client watches its job all the time, and any error ends the scenario.
func TestScenarioLoginOutlastsTenHours(t *testing.T) {
	testenv.ReleaseOnly(t)
	tell(t, overWAN(wholeCluster()), func(s *stage) {
		l := s.level.(*clusterLevel)
		s.runBeside(l.logInSubmitter)
		end := time.Now().Add(10 * time.Hour)
		j := l.submitJob(7*time.Hour, false) // its checkout and its caches take three hours more
		s.awaitJob(j, "get a worker", (*fsm.Job).Running)

		s.sleep(9*time.Minute + 30*time.Second) // the worst time for an outage: just before a renewal
		l.issuer.IsDown.Store(true)
		back := time.Now().Add(45 * time.Minute)
		s.killLeaderBriefly()
		s.sleep(time.Until(back))
		l.issuer.IsDown.Store(false)

		for time.Until(end) > 2*time.Hour {
			s.sleep(90 * time.Minute)
			l.issuer.Rotate()
			s.killLeaderBriefly()
		}
		s.sleep(time.Until(end) + 2*time.Minute)
		s.requireSuccess(j)
	})
}

// A new leader has the issuer's keys while the issuer is down, and a client whose login is gone logs in again.
func TestScenarioLoginSurvivesFailoverAndItsOwnEnd(t *testing.T) {
	tell(t, wholeCluster(), func(s *stage) {
		l := s.level.(*clusterLevel)
		s.runBeside(l.logInSubmitter)
		j := l.submitJob(time.Minute, false)
		s.awaitStart(j)
		l.issuer.Hangs.Store(true) // only for the nodes
		s.killLeaderBriefly()

		store := serverOf(s.requireCommit().proc).Store()
		login := store.Copy(nil).Logins()[0]
		shorten := &pb.AddLogin{TokenSha256: login.TokenSha256, Capability: login.Capability, Who: login.Who, ValidForMs: 1}
		s.require(s.call("end the login", func(ctx context.Context) error {
			_, err := store.Propose(ctx, &pb.Command{MinLevel: fsm.LoginLevel, Op: &pb.Command_AddLogin{AddLogin: shorten}})
			return err
		}) == nil, "the login cannot be ended")
		s.sleep(time.Second)
		s.commitSeveral(2)
		s.require(len(store.Copy(nil).Logins()) == 0 || store.Copy(nil).Logins()[0].ExpiresMs > login.ExpiresMs, "the login has not ended")
		s.sleep(20 * time.Second)
		s.require(len(store.Copy(nil).Logins()) == 1, "the client has not logged in again")
		s.requireSuccess(j)
	})
}
