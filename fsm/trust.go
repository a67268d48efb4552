package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// A rule is a capability with a trust in place of a secret. The state has the public keys of every issuer
// that a rule trusts, so that a new leader can verify tokens while the issuer is down. It never reads them.

// Limits of rules and issuers.
const (
	MaxIssuers        = 64
	MaxIssuerKeyBytes = 64 << 10
	MaxTrustValues    = 32
	MaxTrustValueLen  = 512
)

// KnownTrust returns the fields of t that this release knows, with sorted lists. It returns nil for nil.
func KnownTrust(t *pb.Trust) *pb.Trust {
	if t == nil {
		return nil
	}
	return &pb.Trust{
		Issuer: t.Issuer, Owners: sortedUnique(t.Owners), Repository: t.Repository, Branch: t.Branch, Claims: sortedUnique(t.Claims),
		App: t.App,
	}
}

// trustFlag is a condition of a trust, with the flag that sets it.
type trustFlag struct{ name, value string }

func listTrustFlags(t *pb.Trust) (flags []trustFlag) {
	addSingle := func(name, value string) {
		if value != "" {
			flags = append(flags, trustFlag{name, value})
		}
	}
	addSingle("--issuer", t.GetIssuer())
	addSingle("--app", t.GetApp())
	for _, owner := range t.GetOwners() {
		flags = append(flags, trustFlag{"--owner", owner})
	}
	addSingle("--repository", t.GetRepository())
	addSingle("--branch", t.GetBranch())
	for _, claim := range t.GetClaims() {
		flags = append(flags, trustFlag{"--claim", claim})
	}
	return flags
}

// DescribeTrust returns a trust as the flags that make it, or "" for nil.
func DescribeTrust(t *pb.Trust) string {
	var words []string
	for _, f := range listTrustFlags(t) {
		words = append(words, f.name, f.value)
	}
	return strings.Join(words, " ")
}

// ValidateTrust refuses a rule that would let strangers in, or that would cover future pools.
func ValidateTrust(c *pb.Capability) error {
	t := c.GetTrust()
	if err := cmp.Or(ValidateIssuerURL(t.GetIssuer()), validateTrustValues(t)); err != nil {
		return err
	}
	hasOwner := len(t.Owners) > 0
	switch {
	case c.Kind != pb.CapabilityKind_CAPABILITY_SUBMIT:
		return errors.New("only a submit capability can trust an issuer")
	case len(c.Pools) == 0:
		return errors.New("name the pools with --pool: otherwise these logins could use every pool, even a later one for deployments")
	case t.App != "" && (hasOwner || t.Repository != "" || t.Branch != ""):
		return errors.New("--app is for people, and --owner, --repository and --branch are for CI")
	case strings.HasPrefix(t.App, "weir:"):
		return errors.New("--app must not begin with weir:, as the audiences of CI do")
	case t.App != "" && !hasExactClaim(t, "sub") && !hasExactClaim(t, "email"):
		return errors.New("give --claim email=ADDRESS or --claim sub=SUBJECT, without a *: otherwise everybody with an account could log in")
	case t.App == "" && !hasOwner && !hasExactClaim(t, "sub"):
		return errors.New("give --owner ID, or --claim sub=SUBJECT without a *: otherwise everybody with an account at the issuer could log in")
	case t.Branch != "" && t.Repository == "":
		return errors.New("--branch needs --repository: otherwise any member's new repository could have that branch")
	case t.Repository != "" && !hasOwner:
		return errors.New("--repository needs --owner")
	case strings.Contains(strings.Join(t.Owners, "")+t.Repository+t.Branch, "*"):
		return errors.New("--owner, --repository and --branch must be exact: only --claim accepts a *")
	}
	return nil
}

func validateTrustValues(t *pb.Trust) error {
	flags := listTrustFlags(t)
	if conditions := len(flags) - 1; conditions > MaxTrustValues { // the issuer does not count
		return fmt.Errorf("the rule has %d values; the limit is %d", conditions, MaxTrustValues)
	}
	for _, f := range flags {
		if f.value == "" || len(f.value) > MaxTrustValueLen {
			return fmt.Errorf("%s must have 1 to %d bytes, not %d", f.name, MaxTrustValueLen, len(f.value))
		}
		if err := validateText(f.name, f.value); err != nil {
			return err
		}
	}
	for _, claim := range t.Claims {
		name, value, _ := strings.Cut(claim, "=")
		if name == "" || value == "" || strings.Contains(strings.TrimSuffix(claim, "*"), "*") {
			return fmt.Errorf("--claim %s: want NAME=VALUE, where only the last character may be *", quote(claim))
		}
	}
	return nil
}

// hasExactClaim reports whether a trust names a claim, and none of its values has a wildcard.
func hasExactClaim(t *pb.Trust, name string) bool {
	isNamed := false
	for _, claim := range t.Claims {
		if value, ok := strings.CutPrefix(claim, name+"="); ok {
			if strings.HasSuffix(value, "*") {
				return false
			}
			isNamed = true
		}
	}
	return isNamed
}

// ValidateIssuerURL checks the name of an issuer. The error does not quote it, since it may have a password.
func ValidateIssuerURL(url string) error {
	rest, isHTTPS := strings.CutPrefix(url, "https://")
	if !isHTTPS || rest == "" || len(url) > MaxTrustValueLen || strings.ContainsAny(rest, "@?# ") {
		return errors.New("the issuer must be an https URL without a user or a query, such as https://token.actions.githubusercontent.com")
	}
	return validateText("the issuer", url)
}

func validateIssuer(i *pb.Issuer) error {
	if n := len(i.GetKeys()); n == 0 || n > MaxIssuerKeyBytes {
		return fmt.Errorf("the issuer's keys have %d bytes; want 1 to %d", n, MaxIssuerKeyBytes)
	}
	return ValidateIssuerURL(i.GetUrl())
}

// Rules returns the rules that trust an issuer and are not revoked, the oldest first.
func (s *State) Rules(issuer string) iter.Seq[*Capability] {
	return func(yield func(*Capability) bool) {
		for c := range s.caps.all() {
			if c.isRule() && c.Trust.Issuer == issuer && !yield(c) {
				return
			}
		}
	}
}

// isRule reports whether the capability has a trust, and is not revoked.
func (c *Capability) isRule() bool { return c.Trust != nil && c.Revoked == 0 }

func (s *State) isTrusted(issuer string) bool {
	for range s.Rules(issuer) {
		return true
	}
	return false
}

// Audience returns the audience of the identity tokens for this cluster, or "" before its first rule.
func (s *State) Audience() string { return s.audience }

// Issuer returns an issuer by its URL.
func (s *State) Issuer(url string) (*pb.Issuer, bool) { return s.issuers.get(url) }

// Issuers returns the issuers, sorted by URL.
func (s *State) Issuers() []*pb.Issuer { return slices.Collect(s.issuers.values()) }

// checkIssuerOfRule refuses a new rule unless the state will have its issuer's keys, and an audience.
func (s *State) checkIssuerOfRule(cp *Capability, c *pb.CreateCapability) *Refusal {
	if cp.Trust == nil {
		return nil
	}
	_, isKnown := s.Issuer(cp.Trust.Issuer)
	switch {
	case c.GetAudience() == "" || len(c.GetAudience()) > MaxTrustValueLen:
		return refusal(Invalid, "create capability: the audience is missing or too long")
	case c.GetIssuer() == nil && isKnown:
		return nil
	case c.GetIssuer().GetUrl() != cp.Trust.Issuer:
		return refusal(Conflict, "the cluster has just dropped the keys of %s with its last rule: try again", cp.Trust.Issuer)
	case !isKnown && s.issuers.len() >= MaxIssuers:
		return refusal(Full, "the cluster has reached its limit of %d issuers; revoke the rules of unused ones with weir cap revoke", MaxIssuers)
	}
	if err := validateIssuer(c.GetIssuer()); err != nil {
		return refusal(Invalid, "create capability: %v", err)
	}
	return nil
}

func (s *State) storeIssuerOfRule(cp *Capability, c *pb.CreateCapability) {
	if cp.Trust == nil {
		return
	}
	s.audience = cmp.Or(s.audience, c.GetAudience())
	if _, isKnown := s.Issuer(cp.Trust.Issuer); !isKnown || c.GetIssuer().GetFromFile() {
		s.issuers.set(cp.Trust.Issuer, c.GetIssuer())
	}
}

func (s *State) setIssuer(c *pb.SetIssuer) Result {
	next := c.GetIssuer()
	if err := validateIssuer(next); err != nil {
		return refuse(Invalid, "set keys: %v", err)
	}
	old, ok := s.Issuer(next.Url)
	switch {
	case !ok:
		return Result{Refusal: NoIssuer(next.Url)}
	case proto.Equal(old, next), c.GetIsRefresh() && old.FromFile:
		return Result{Repeat: true}
	}
	s.issuers.set(next.Url, next)
	return Result{}
}

// NoIssuer returns the refusal for an issuer without a rule.
func NoIssuer(url string) *Refusal {
	return refusal(NotFound, "no rule trusts the issuer %s; weir cap list shows the issuers", url)
}

// keepIssuers gives a restored state the newer keys of the state that it replaces, so that a withdrawn key
// does not come back. The snapshot's audience stays, because the public lines of its rules name it.
func (s *State) keepIssuers(old *State) {
	s.audience = cmp.Or(s.audience, old.audience)
	for newer := range old.issuers.values() {
		if _, ok := s.Issuer(newer.Url); ok {
			s.issuers.set(newer.Url, newer)
		}
	}
}

func (b *builder) addIssuer(i *pb.Issuer) error {
	if err := validateIssuer(i); err != nil {
		return err
	}
	if last, _, ok := b.s.issuers.max(); ok && last >= i.Url {
		return misplacedError("issuer " + i.Url)
	}
	if !b.s.isTrusted(i.Url) {
		return fmt.Errorf("issuer %s has no rule", i.Url)
	}
	b.s.issuers.set(i.Url, i)
	return nil
}

// checkIssuers checks that every rule has its issuer's keys, and an audience.
func (s *State) checkIssuers() error {
	for c := range s.caps.all() {
		if _, ok := s.Issuer(c.Trust.GetIssuer()); c.isRule() && (!ok || s.audience == "") {
			return fmt.Errorf("capability %s: its issuer or the audience is missing", c.ID)
		}
	}
	return nil
}
