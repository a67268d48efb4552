package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

const loginMs = 60 * 60 * 1000

func issuerWithKeys(name, keys string) *pb.Issuer {
	return &pb.Issuer{Url: "https://" + name, Keys: []byte(keys)}
}

// stateWithRules has the rules cap-1 and cap-2, of the issuers a and b.
func stateWithRules(t *testing.T) *fsm.State {
	level := &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}}
	return fsmtest.State(t, fsmtest.At(100*loginMs, level), fsmtest.CreatePool("p", &pb.PoolConfig{}), fsmtest.AddClient("ci", 1),
		fsmtest.CreateRule("first", "ci", "p", issuerWithKeys("a", "old")), fsmtest.CreateRule("second", "ci", "p", issuerWithKeys("b", "old")))
}

func worksAs(s *fsm.State, token string) string {
	if c, _, ok := s.CapabilityOfToken(fsmtest.Sum(token)); ok && c.Revoked == 0 {
		return c.ID
	}
	return ""
}

func TestUnsafeRulesAreRefused(t *testing.T) {
	for want, change := range map[string]func(*pb.Capability){
		"<nil>":                   func(*pb.Capability) {},
		"only a submit":           func(c *pb.Capability) { c.Kind = pb.CapabilityKind_CAPABILITY_ADMIN },
		"name the pools":          func(c *pb.Capability) { c.Pools = nil },
		"https URL":               func(c *pb.Capability) { c.Trust.Issuer = "http://a" },
		"without a user":          func(c *pb.Capability) { c.Trust.Issuer = "https://user:password@a" },
		"give --owner":            func(c *pb.Capability) { c.Trust.Owners = nil },
		"sub=SUBJECT without a *": func(c *pb.Capability) { c.Trust.Owners, c.Trust.Claims = nil, []string{"sub=a", "sub=b*"} },
		"--app is for people":     func(c *pb.Capability) { c.Trust.App = "app" },
		"email=ADDRESS": func(c *pb.Capability) {
			c.Trust = &pb.Trust{Issuer: "https://a", App: "app", Claims: []string{"email=*"}}
		},
		"give --owner ID":             func(c *pb.Capability) { c.Trust = &pb.Trust{Issuer: "https://a", Claims: []string{"email=a@b"}} },
		"--owner must have 1":         func(c *pb.Capability) { c.Trust.Owners = []string{""} },
		"--branch needs --repository": func(c *pb.Capability) { c.Trust.Branch = "main" },
		"must be exact":               func(c *pb.Capability) { c.Trust.Repository = "8*" },
		"want NAME=VALUE":             func(c *pb.Capability) { c.Trust.Claims = []string{"ref="} },
		"only the last character":     func(c *pb.Capability) { c.Trust.Claims = []string{"ref=*/main"} },
		"the limit is 32":             func(c *pb.Capability) { c.Trust.Owners = strings.Fields(strings.Repeat("1 ", 33)) },
	} {
		rule := fsmtest.CreateRule("rule", "ci", "p", issuerWithKeys("a", "keys")).GetCreateCapability().Capability
		change(rule)
		if err := fsm.ValidateTrust(rule); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestLoginLastsItsTimeAlsoIfTheTimeIsSetBack(t *testing.T) {
	s := stateWithRules(t)
	fsmtest.Apply(t, s, fsmtest.AddLogin("run", "cap-1", loginMs))
	fsmtest.Apply(t, s, fsmtest.SetTime(loginMs))
	s = restore(t, snapshot(t, s))
	if got := worksAs(s, "first"); got != "" {
		t.Errorf("the rule's own token works as %s", got)
	}
	for i, want := range []string{"cap-1", ""} {
		tick := fsmtest.At(2*loginMs-1+int64(i), fsmtest.Tick())
		tick.TimeEpoch = s.TimeEpoch()
		fsmtest.Apply(t, s, tick)
		if got := worksAs(s, "run"); got != want {
			t.Errorf("at %d the login works as %q, want %q", s.Now(), got, want)
		}
	}
}

func TestRestoreKeepsRevokedRulesAndNewKeys(t *testing.T) {
	s := stateWithRules(t)
	fsmtest.Apply(t, s, fsmtest.AddLogin("leaked", "cap-1", loginMs))
	saved := snapshot(t, s)
	fsmtest.Apply(t, s, &pb.Command{Op: &pb.Command_RevokeCapability{RevokeCapability: &pb.RevokeCapability{Id: "cap-1"}}})
	fsmtest.Apply(t, s, fsmtest.SetIssuer(issuerWithKeys("b", "new"), true))
	for _, c := range restoreCommands(saved, 1) {
		fsmtest.Apply(t, s, c)
	}
	testenv.Must(t, s.Check())
	issuers := s.Issuers()
	if worksAs(s, "leaked") != "" || len(issuers) != 1 || string(issuers[0].Keys) != "new" || s.Audience() != "weir:first" {
		t.Errorf("the login works as %q, the issuers are %v, and the audience is %s", worksAs(s, "leaked"), issuers, s.Audience())
	}
}

func TestFullRuleLocksOutNoOther(t *testing.T) {
	s := stateWithRules(t)
	for i := range fsm.MaxLoginsPerRule {
		s.Apply(fsmtest.AddLogin(fmt.Sprint(i), "cap-1", loginMs))
	}
	if r := s.Apply(fsmtest.AddLogin("one more", "cap-1", loginMs)); r.Refusal == nil || r.Refusal.Kind != fsm.Full {
		t.Errorf("a login beyond the limit gives %v", r.Refusal)
	}
	fsmtest.Apply(t, s, fsmtest.AddLogin("0", "cap-1", loginMs)) // a renewal
	fsmtest.Apply(t, s, fsmtest.AddLogin("main", "cap-2", loginMs))
}

func TestDatesOfExpiryOutlastRestoreAndSetTime(t *testing.T) {
	s := stateWithRules(t)
	hasExpired := func(id string) bool {
		c, _ := s.Capability(id)
		return c.HasExpired(s.Now())
	}
	begun := s.Now()
	fsmtest.Apply(t, s, fsmtest.SetExpiry("cap-2", 1))
	saved := snapshot(t, s)
	fsmtest.Apply(t, s, fsmtest.SetExpiry("cap-1", loginMs))
	fsmtest.Apply(t, s, fsmtest.SetExpiry("cap-2", 0))
	fsmtest.Apply(t, s, fsmtest.At(begun+2*loginMs, fsmtest.Tick())) // the clocks are wrong
	for _, c := range restoreCommands(saved, 1) {
		fsmtest.Apply(t, s, c)
	}
	if !hasExpired("cap-1") || hasExpired("cap-2") {
		t.Error("the restore has brought back the snapshot's dates")
	}
	fsmtest.Apply(t, s, fsmtest.SetTime(begun))
	if c, _ := s.Capability("cap-1"); hasExpired("cap-1") || c.Expires != begun+loginMs {
		t.Errorf("after the time was set back to %d, the capability expires at %d", begun, c.Expires)
	}
}
