//go:build linux

package clustertest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/testenv/issuertest"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler"
)

// loginCluster has the manual's two rules: all runs are client app, and those for main are client app-main,
// which alone may use the pool deploy.
type loginCluster struct {
	*Cluster
	admin             pb.AdminServiceClient
	issuer            *issuertest.Issuer
	audience          string
	appRule, mainRule string
}

func startLoginCluster(t *testing.T, nodes int) *loginCluster {
	issuer := issuertest.New("https://issuer.test")
	c := &loginCluster{issuer: issuer}
	c.Cluster = Start(t, Options{Nodes: nodes, ChangeHooks: func(_ string, h *scheduler.Hooks) { h.IssuerTransport = issuer }})
	c.admin = c.Client(c.Admin).Admin()
	c.NewPool("linux", nil)
	c.NewPool("deploy", nil)
	c.NewClient("app")
	c.NewClient("app-main")
	c.appRule = c.addRule("app", "", "linux")
	c.mainRule = c.addRule("app-main", "main", "linux", "deploy")
	list, err := c.admin.ListCapabilities(c.Context(), &pb.ListCapabilitiesRequest{})
	c.must(err)
	c.audience = list.Audience
	return c
}

func (c *loginCluster) newRuleRequest(client, branch string, pools ...string) *pb.CreateCapabilityRequest {
	return &pb.CreateCapabilityRequest{
		Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: client, Pools: pools,
		Trust: &pb.Trust{Issuer: c.issuer.URL, Owners: []string{"4711"}, Repository: "815", Branch: branch},
	}
}

func (c *loginCluster) addRule(client, branch string, pools ...string) string {
	_, id := c.NewCapability(c.newRuleRequest(client, branch, pools...))
	return id
}

func (c *loginCluster) revoke(id string) {
	c.must(errorOf(c.admin.RevokeCapability(c.Context(), &pb.RevokeCapabilityRequest{Id: id})))
}

func (c *loginCluster) signRun(branch string) string {
	return c.issuer.Sign(c.audience, issuertest.GitHub(branch))
}

// logIn returns a client with a public line that has logged in as a run for a branch, and the line.
func (c *loginCluster) logIn(branch string, nodes ...*Node) (*client.Client, capability.Capability) {
	c.t.Helper()
	line, err := capability.NewPublic(c.audience, c.clientAddresses(nodes...), c.Admin.Pins())
	c.must(err)
	cl, err := client.New(line, client.Options{RetryFor: Timeout / 2, FixedAddresses: true})
	c.must(err)
	c.t.Cleanup(func() { cl.Close() })
	c.must(errorOf(cl.LogIn(c.Context(), func(context.Context) (string, error) { return c.signRun(branch), nil })))
	return cl, line
}

// sendLogin logs a token in, or renews its login, through a client that need not be the token's.
func (c *loginCluster) sendLogin(via *client.Client, token capability.Token, identity string) (*pb.LogInReply, error) {
	return via.Admin().LogIn(c.t.Context(), &pb.LogInRequest{IdentityToken: identity, TokenSha256: client.TokenHash(token)})
}

func (c *loginCluster) requireRefusal(err error, why, text string) {
	c.t.Helper()
	if client.Reason(err) != why || !strings.Contains(fmt.Sprint(err), text) || strings.Contains(fmt.Sprint(err), "eyJ") {
		c.t.Errorf("got %v, want %s with %q", err, why, text)
	}
}

// openWatch returns a stream that has sent the state of a waiting job. It is not reopened when it ends.
func (c *loginCluster) openWatch(cl *client.Client, job uint64) pb.JobService_WatchClient {
	watch, err := cl.Jobs().Watch(c.Context(), &pb.WatchRequest{Id: job})
	c.must(err)
	c.must(errorOf(watch.Recv()))
	return watch
}

// awaitEnd returns nil if the stream reports the job's end, and otherwise its error.
func awaitEnd(watch pb.JobService_WatchClient) error {
	for {
		event, err := watch.Recv()
		if err != nil || event.GetJob().GetState() == pb.JobState_JOB_STATE_SETTLED {
			return err
		}
	}
}

func (c *loginCluster) submitJob(cl *client.Client, pool, key string) uint64 {
	c.t.Helper()
	req := submit(pool, key, "ok", "1")
	req.About = &pb.JobAbout{SubmittedBy: "forged"}
	reply, err := cl.Submit(c.Context(), req)
	c.must(err)
	return reply.Job
}

func TestLoginsHaveOnlyTheirRulesRights(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := startLoginCluster(t, 3)
	follower := c.Followers()[0]
	main, _ := c.logIn("main", follower)
	branch, branchLine := c.logIn("topic", follower)
	ctx := c.Context()

	deployment := c.submitJob(main, "deploy", "deployment")
	build := c.submitJob(main, "linux", "build")
	secret, _ := c.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: "app"})
	for id, want := range map[uint64]string{
		deployment:                                      "acme/app refs/heads/main push run 7",
		c.submitJob(branch, "linux", "branch"):          "acme/app refs/heads/topic push run 7",
		c.submitJob(c.Client(secret), "linux", "older"): "",
	} {
		job, err := c.Client(c.Admin).Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
		c.must(err)
		if got := job.About.GetSubmittedBy(); got != want {
			t.Errorf("job %d was submitted by %q, want %q", id, got, want)
		}
	}

	asMain := submit("linux", "as main", "ok", "1")
	asMain.Client = "app-main"
	c.requireRefusal(errorOf(branch.Submit(ctx, asMain)), reason.Denied, "not for")
	c.requireRefusal(errorOf(branch.Submit(ctx, submit("deploy", "x", "ok", "1"))), reason.Denied, "not for deploy")
	c.requireRefusal(errorOf(branch.Jobs().Cancel(ctx, &pb.CancelRequest{Id: build})), reason.Denied, "another client")
	clear := &pb.ClearCachesRequest{Pool: "linux", Client: "app-main"}
	c.requireRefusal(errorOf(pb.NewFileServiceClient(branch).ClearCaches(ctx, clear)), reason.Denied, "app")

	// A renewal cannot change its client, and a refused one leaves the login as it was.
	renewed, err := c.sendLogin(branch, branchLine.Token(), c.signRun("main"))
	if err != nil || renewed.Client != "app" {
		t.Errorf("a renewal with main's token gives %v, %v", renewed, err)
	}
	stranger := c.issuer.Sign(c.audience, issuertest.GitHub("main").With("repository_owner_id", "666"))
	c.requireRefusal(errorOf(c.sendLogin(branch, branchLine.Token(), stranger)), reason.Denied, `repository_owner_id="666"`)
	c.requireRefusal(errorOf(c.sendLogin(branch, branchLine.Token(), strings.Repeat("x", 1<<20))), reason.Denied, "the limit is 16384")
	c.must(errorOf(branch.Admin().ListPools(ctx, &pb.ListPoolsRequest{})))

	// A follower forwards with its own certificate, which must give no rights.
	ruleToken, _ := c.NewCapability(c.newRuleRequest("app", "other", "linux"))
	c.requireRefusal(errorOf(c.Client(ruleToken, follower).Admin().ListPools(ctx, &pb.ListPoolsRequest{})), reason.Unauthenticated, "")
	anonymous, err := client.NewWithCredentials(c.clientAddresses(follower), mtls.DialingPinned(c.Admin.Pins()), client.Options{RetryFor: Timeout})
	c.must(err)
	defer anonymous.Close()
	c.must(errorOf(c.sendLogin(anonymous, capability.NewToken(), c.signRun("main"))))
	again := &pb.AdminInitRequest{Again: true, TokenSha256: client.TokenHash(capability.NewToken())}
	c.requireRefusal(errorOf(anonymous.Admin().AdminInit(ctx, again)), reason.Unauthenticated, "no capability")

	// All tokens here begin alike.
	var state bytes.Buffer
	c.must(errorOf(c.Leader().Server.Store().Copy(nil).WriteTo(&state)))
	header := stranger[:16]
	if log := c.Log(); strings.Contains(log+state.String(), header) || !strings.Contains(log, "logged in") {
		t.Error("the log or the snapshot has an identity token, or the log lacks the logins")
	}
	audit, err := c.admin.ListChanges(ctx, &pb.ListChangesRequest{})
	c.must(err)
	if text := audit.String(); !strings.Contains(text, "815 --branch main") || strings.Contains(text, "run 7") {
		t.Errorf("the audit lacks the rule, or has a login: %s", text)
	}
}

func TestRevocationEndsLoginsUnlessTheirRuleWasReplaced(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := startLoginCluster(t, 1)
	cl, line := c.logIn("topic")
	renew := func(want string) {
		if reply, err := c.sendLogin(cl, line.Token(), c.signRun("topic")); reply.GetCapability() != want {
			t.Fatalf("the renewal gives %v, %v; want %s", reply, err, want)
		}
	}
	job := c.submitJob(cl, "linux", "first")
	watch := c.openWatch(cl, job)
	wider := c.addRule("app", "", "linux", "deploy")
	renew(wider)
	c.revoke(c.appRule)

	// The end of this stream shows that the node has acted on both revocations.
	main, _ := c.logIn("main")
	mainsWatch := c.openWatch(main, c.submitJob(main, "deploy", "main"))
	c.revoke(c.mainRule)
	err := awaitEnd(mainsWatch)
	c.requireRefusal(err, reason.Unauthenticated, c.mainRule+" was revoked")
	c.must(errorOf(cl.Jobs().Cancel(c.Context(), &pb.CancelRequest{Id: job})))
	c.must(awaitEnd(watch))

	// A stream does not keep a pool that its new rule lacks.
	watch = c.openWatch(cl, c.submitJob(cl, "deploy", "second"))
	narrower := c.addRule("app", "", "linux")
	renew(narrower)
	c.revoke(wider)
	c.requireRefusal(awaitEnd(watch), reason.Busy, "other rights")

	// Without a renewal in between, the client logs in again by itself.
	last := c.addRule("app", "", "linux")
	c.revoke(narrower)
	c.submitJob(cl, "linux", "third")
	c.revoke(last)
	c.requireRefusal(errorOf(c.admin.SetIssuerKeys(c.Context(), &pb.SetIssuerKeysRequest{Issuer: c.issuer.URL})), reason.NotFound, "no rule")
}

func TestUnknownKeysCauseOneFetch(t *testing.T) {
	testenv.Slow(t, "waits for the pause between fetches")
	t.Parallel()
	c := startLoginCluster(t, 1)
	via := c.Client(c.Admin)
	sound, _ := c.logIn("main")
	withdrawn := c.signRun("main")
	c.issuer.Rotate()
	c.logIn("main")

	forged := issuertest.New(c.issuer.URL).Sign(c.audience, issuertest.GitHub("main"))
	before, begun := c.issuer.Fetches.Load(), time.Now()
	conn := c.dialOnce()
	for range 1000 {
		if _, err := conn.LogIn(c.Context(), &pb.LogInRequest{IdentityToken: forged, TokenSha256: make([]byte, 32)}); err == nil {
			t.Fatal("a forged token logs in")
		}
	}
	if n, limit := c.issuer.Fetches.Load()-before, int64(time.Since(begun)/(10*time.Second))+1; n > limit {
		t.Errorf("%d fetches, want at most %d", n, limit)
	}

	c.issuer.Hangs.Store(true)
	c.Wait("a fetch that hangs", func() bool {
		begun := time.Now()
		_, err := conn.LogIn(c.Context(), &pb.LogInRequest{IdentityToken: withdrawn, TokenSha256: make([]byte, 32)})
		if err == nil {
			t.Fatal("a withdrawn key works")
		}
		return time.Since(begun) >= time.Second && client.Reason(err) == reason.Busy
	})
	c.logIn("topic")
	c.submitJob(sound, "linux", "meanwhile")
	c.Wait("the warning", func() bool {
		status, err := via.Members().Status(c.Context(), &pb.StatusRequest{})
		return err == nil && strings.Contains(status.Warning, "cannot fetch the keys of "+c.issuer.URL)
	})
	if _, page := c.fetchPage(c.Nodes[0], "/metrics"); !strings.Contains(page, "weir_issuers_failing 1") {
		t.Error("the metric does not count the issuer")
	}

	// Keys from a file are never fetched, so an unknown key is refused at once.
	c.must(errorOf(c.admin.SetIssuerKeys(c.Context(), &pb.SetIssuerKeysRequest{Issuer: c.issuer.URL, Keys: c.issuer.Keys()})))
	c.requireRefusal(errorOf(c.sendLogin(via, capability.NewToken(), forged)), reason.Denied, "weir cap set-keys "+c.issuer.URL)
}

// dialOnce returns an anonymous connection to a follower, or to the only node, whose calls are not retried.
func (c *loginCluster) dialOnce() pb.AdminServiceClient {
	node := append(c.Followers(), c.Leader())[0]
	conn, err := grpc.NewClient("passthrough:///"+node.Address, grpc.WithTransportCredentials(mtls.DialingPinned(c.Admin.Pins())))
	c.must(err)
	c.t.Cleanup(func() { conn.Close() })
	return pb.NewAdminServiceClient(conn)
}

// The test logs the delay of a login, a renewal and a submit, before and during 1,000 refused logins a second.
func TestRefusedLoginsDisturbNoOtherCall(t *testing.T) {
	testenv.ReleaseOnly(t)
	c := startLoginCluster(t, 3)
	term := c.Leader().currentTerm()
	cl, line := c.logIn("main")
	measure := func(when string) {
		delays := map[string][]time.Duration{}
		pace := rate.NewLimiter(10, 1)
		for i := range 50 {
			c.must(pace.Wait(t.Context()))
			for name, call := range map[string]func(){
				"login":   func() { c.must(errorOf(c.sendLogin(cl, capability.NewToken(), c.signRun("main")))) },
				"renewal": func() { c.must(errorOf(c.sendLogin(cl, line.Token(), c.signRun("main")))) },
				"submit":  func() { c.submitJob(cl, "linux", fmt.Sprint(when, i)) },
			} {
				begun := time.Now()
				call()
				delays[name] = append(delays[name], time.Since(begun))
			}
		}
		for name, all := range delays {
			slices.Sort(all)
			t.Logf("%s, %s: median %v, slowest %v", when, name, all[len(all)/2], all[len(all)-1])
		}
	}
	measure("idle")

	run := issuertest.GitHub("main")
	unsound := []string{
		"malformed", c.issuer.Sign("weir:other", run), c.issuer.Sign(c.audience, run.With("repository_owner_id", "666")),
		issuertest.New(c.issuer.URL).Sign(c.audience, run), issuertest.New("https://unknown.test").Sign(c.audience, run),
	}
	conn := c.dialOnce()
	var flood sync.WaitGroup
	defer flood.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var refused atomic.Int64
	begun := time.Now()
	flood.Go(func() {
		for pace, i := rate.NewLimiter(1000, 200), 0; pace.Wait(ctx) == nil; i++ {
			flood.Go(func() {
				_, err := conn.LogIn(ctx, &pb.LogInRequest{IdentityToken: unsound[i%len(unsound)], TokenSha256: make([]byte, 32)})
				if err == nil {
					t.Error("an unsound token logs in")
				}
				refused.Add(1)
			})
		}
	})
	measure("flood")
	t.Logf("%.0f refusals a second", float64(refused.Load())/time.Since(begun).Seconds())
	if now := c.Leader().currentTerm(); now != term {
		t.Errorf("the term has gone from %d to %d", term, now)
	}
}

func TestStatusNamesCapabilitiesInUseThatExpireSoon(t *testing.T) {
	testenv.Slow(t, "restarts a node")
	t.Parallel()
	c := Start(t, Options{Nodes: 1})
	const day = 24 * time.Hour
	request := func() *pb.CreateCapabilityRequest {
		return &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ, ValidForMs: (8 * day).Milliseconds()}
	}
	_, used := c.NewCapability(request())
	_, unused := c.NewCapability(request())
	node := c.Nodes[0]
	node.Stop()
	node.Ahead = 7 * day
	node.Start()
	note := &pb.Command{MinLevel: fsm.ExpiryLevel, Op: &pb.Command_NoteUsed{NoteUsed: &pb.NoteUsed{Ids: []string{used}}}}
	c.must(errorOf(c.Leader().Server.Store().Propose(c.Context(), note)))
	status, err := c.Client(c.Admin).Members().Status(c.Context(), &pb.StatusRequest{})
	c.must(err)
	_, page := c.fetchPage(node, "/metrics")
	for id, want := range map[string]bool{used: true, unused: false} {
		if strings.Contains(status.Warning, id+" expires at") != want || strings.Contains(page, `expiry_seconds{capability="`+id) != want {
			t.Errorf("the status or the metrics are wrong about %s: %s", id, status.Warning)
		}
	}
}
