package fsmtest

import (
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// CreateRule returns a command that makes a rule for owner 4711, with its issuer's keys. The rule's token is name.
func CreateRule(name, client, pool string, issuer *pb.Issuer) *pb.Command {
	rule := &pb.Capability{
		Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: client, Pools: []string{pool},
		Trust: &pb.Trust{Issuer: issuer.Url, Owners: []string{"4711"}},
	}
	return &pb.Command{MinLevel: fsm.LoginLevel, Op: &pb.Command_CreateCapability{CreateCapability: &pb.CreateCapability{
		Capability: rule, TokenSha256: Sum(name), Issuer: issuer, Audience: "weir:" + name,
	}}}
}

// AddLogin returns a command that lets a token use a rule.
func AddLogin(token, rule string, validForMs int64) *pb.Command {
	return &pb.Command{MinLevel: fsm.LoginLevel, Op: &pb.Command_AddLogin{AddLogin: &pb.AddLogin{
		TokenSha256: Sum(token), Capability: rule, ValidForMs: validForMs, Who: "run of " + token,
	}}}
}

// SetIssuer returns a command that replaces an issuer's keys.
func SetIssuer(issuer *pb.Issuer, isRefresh bool) *pb.Command {
	return &pb.Command{MinLevel: fsm.LoginLevel, Op: &pb.Command_SetIssuer{SetIssuer: &pb.SetIssuer{Issuer: issuer, IsRefresh: isRefresh}}}
}

func (g *Generator) randomIssuer() *pb.Issuer {
	return &pb.Issuer{Url: g.randomName("https://issuer", 3), Keys: []byte(g.randomName("keys", 3)), FromFile: g.oneIn(3)}
}

// createRule sometimes leaves out the issuer's keys, the owner or the pool.
func (g *Generator) createRule(*fsm.State) *pb.Command {
	c := CreateRule(g.randomName("token", 200), g.clientName(), g.poolName(), g.randomIssuer())
	switch create := c.GetCreateCapability(); g.r.IntN(10) {
	case 0, 1:
		create.Issuer = nil
	case 2:
		create.Capability.Trust.Owners = nil
	case 3:
		create.Capability.Pools = nil
	}
	return c
}

// addLogin usually names a rule, which may be revoked. Sometimes its token is that of a capability.
func (g *Generator) addLogin(s *fsm.State) *pb.Command {
	rule := g.randomName("cap-", 40)
	for c := range s.Capabilities() {
		if c.Trust != nil && g.oneIn(2) {
			rule = c.ID
		}
	}
	token := g.randomName("login", 20)
	if g.oneIn(5) {
		token = g.randomName("token", 200)
	}
	return AddLogin(token, rule, g.r.Int64N(10)*6*60*1000)
}

func (g *Generator) setIssuer(*fsm.State) *pb.Command { return SetIssuer(g.randomIssuer(), g.oneIn(2)) }

// SetExpiry returns a command that makes a capability expire in ms, or never.
func SetExpiry(id string, ms int64) *pb.Command {
	return &pb.Command{MinLevel: fsm.ExpiryLevel, Op: &pb.Command_SetExpiry{SetExpiry: &pb.SetExpiry{Id: id, ValidForMs: ms}}}
}

// setExpiry sometimes asks for a negative time.
func (g *Generator) setExpiry(*fsm.State) *pb.Command {
	return SetExpiry(g.randomName("cap-", 20), []int64{-1, 0, 60_000, fsm.MaxLifetime}[g.r.IntN(4)])
}

func (g *Generator) noteUsed(*fsm.State) *pb.Command {
	note := &pb.NoteUsed{Ids: []string{g.randomName("cap-", 5), g.randomName("cap-", 40)}}
	return &pb.Command{MinLevel: fsm.ExpiryLevel, Op: &pb.Command_NoteUsed{NoteUsed: note}}
}
