//go:build linux

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/testenv/issuertest"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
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
	const lasts = 10 * time.Hour
	tell(t, overWAN(wholeCluster()), func(s *stage) {
		l := s.level.(*clusterLevel)
		s.runBeside(l.logInSubmitter)
		s.runBeside(func() {
			_, err := l.admin.Admin().UpdatePool(context.Background(),
				&pb.UpdatePoolRequest{Name: poolName, Config: &pb.PoolConfig{TimeLimitMs: 2 * lasts.Milliseconds()}})
			must(err)
		})
		end := time.Now().Add(lasts)
		j := l.submitJob(lasts*7/10, false) // its checkout and its caches take the rest
		s.awaitJob(j, "get a worker", (*fsm.Job).Running)

		s.sleep(9*time.Minute + 30*time.Second) // the worst time for an outage: just before a renewal
		l.issuer.IsDown.Store(true)
		back := time.Now().Add(45 * time.Minute)
		s.killLeaderBriefly()
		s.sleep(time.Until(back))
		l.issuer.IsDown.Store(false)

		for range 5 {
			s.sleep(time.Until(end) / 3)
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

// listUses returns the distinct times at which the leader's state says that capabilities were used.
func (s *stage) listUses() map[int64]bool {
	times := map[int64]bool{}
	for c := range serverOf(s.requireCommit().proc).Store().Copy(nil).Capabilities() {
		if c.Used != 0 {
			times[c.Used] = true
		}
	}
	return times
}

func TestScenarioJobOutlastsItsCapability(t *testing.T) {
	tell(t, overWAN(wholeCluster()), func(s *stage) {
		l := s.level.(*clusterLevel)
		ctx := context.Background()
		var warnings atomic.Int32
		newUser := func(lifetime time.Duration) (user *client.Client, id string) {
			access := makeCapability(func(hash []byte) (*pb.NewCapability, error) {
				made, err := l.admin.Admin().CreateCapability(ctx, &pb.CreateCapabilityRequest{
					Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: "ci", TokenSha256: hash, ValidForMs: lifetime.Milliseconds(),
				})
				id = made.GetCapability().GetId()
				return made, err
			})
			user, err := client.New(access, client.Options{RetryFor: time.Minute, Agent: office, Expiring: func(string) { warnings.Add(1) }})
			must(err)
			return user, id
		}
		listPools := func(user *client.Client) error {
			_, err := user.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
			return err
		}
		var user *client.Client
		var id string
		s.runBeside(func() { user, id = newUser(80 * time.Second) })
		j := l.submitJob(90*time.Second, false)
		s.awaitStart(j)
		watched := make(chan error, 1)
		go func() {
			watched <- user.Watch(ctx, &pb.WatchRequest{Id: uint64(j.id)}, func(*pb.JobEvent) error { return nil })
		}()

		// Every five seconds, one more capability is used for the first time.
		for i := range 20 {
			s.runBeside(func() {
				other, _ := newUser(0)
				defer other.Close()
				must(listPools(other))
				_ = listPools(user) // it expires meanwhile
			})
			s.require(i > 8 || warnings.Load() == 0, "the warning comes before the last quarter")
			s.sleep(5 * time.Second)
		}
		s.require(warnings.Load() == 1, "the user got %d warnings", warnings.Load())
		s.require(len(s.listUses()) == 1, "uses were recorded %d times within two minutes of the start", len(s.listUses()))
		s.require(len(watched) == 1, "the stream has outlasted its capability")
		err := <-watched
		s.require(strings.Contains(fmt.Sprint(err), "weir cap expire "+id), "the stream ends with %v", err)
		s.requireSuccess(j)

		s.runBeside(func() {
			defer user.Close()
			s.require(client.Reason(listPools(user)) == reason.Unauthenticated, "the expired capability works")
			_, err := l.admin.Admin().ExpireCapability(ctx, &pb.ExpireCapabilityRequest{Id: id})
			must(err)
			must(listPools(user))
		})
	})
}
