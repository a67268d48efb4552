package idtoken

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/testenv/issuertest"
	"github.com/weirbuild/weir/proto/pb"
)

func listRules() (rules []*fsm.Capability) {
	add := func(id string, t *pb.Trust) {
		t.Issuer = issuerURL
		rules = append(rules, &fsm.Capability{ID: id, Trust: t})
	}
	owner := []string{"4711"}
	add("main", &pb.Trust{Owners: owner, Repository: "815", Branch: "main"})
	add("replaced", &pb.Trust{Owners: owner, Repository: "815"})
	add("repository", &pb.Trust{Owners: owner, Repository: "815"})
	add("claims", &pb.Trust{Owners: owner, Claims: []string{"environment=test", "environment=stage-*", "actor=ada"}})
	add("comments", &pb.Trust{Owners: []string{"1", "2"}, Claims: []string{"event_name=issue_comment"}})
	add("any event", &pb.Trust{Owners: []string{"3"}, Claims: []string{"event_name=*"}})
	add("owner", &pb.Trust{Owners: owner})
	add("subject", &pb.Trust{Claims: []string{"sub=builder", "sub=repo:acme/app:ref:refs/heads/main"}})
	add("ada", &pb.Trust{App: "app", Claims: []string{"email=ada@example.org"}})
	add("other app", &pb.Trust{App: "other", Claims: []string{"sub=bob"}})
	return rules
}

func TestNarrowestRuleWins(t *testing.T) {
	i := issuertest.New(issuerURL)
	hub, lab, kite := issuertest.GitHub("main"), issuertest.GitLab("main"), issuertest.Buildkite("main")
	ada := issuertest.Claims{"aud": "app", "sub": "1", "email": "ada@example.org", "email_verified": true}
	other := hub.With("repository_id", "9")
	for _, c := range []struct {
		name   string
		claims issuertest.Claims
		want   string // the rule; "": none
	}{
		{"push", hub, "main"},
		{"schedule", hub.With("event_name", "schedule"), "main"},
		{"by hand", hub.With("event_name", "workflow_dispatch"), "main"},
		{"renamed", hub.With("repository", "new/name", "repository_owner", "new"), "main"},
		{"branch", issuertest.GitHub("main2"), "repository"},
		{"tag named main", hub.With("ref", "refs/tags/main"), "repository"},
		{"pull request", hub.With("event_name", "pull_request"), "repository"},
		{"another event", hub.With("event_name", "issues"), "repository"},
		{"pull_request_target", hub.With("event_name", "pull_request_target"), ""},
		{"workflow_run", hub.With("event_name", "workflow_run"), ""},
		{"issue_comment", hub.With("event_name", "issue_comment"), ""},
		{"named event", hub.With("event_name", "issue_comment", "repository_owner_id", "2"), "comments"},
		{"event by wildcard", hub.With("event_name", "issue_comment", "repository_owner_id", "3"), ""},
		{"reused repository name", other, "owner"},
		{"reused owner name and subject", hub.With("repository_owner_id", "666"), ""},
		{"no owner id", hub.With("repository_owner_id", nil), ""},
		{"all claims", other.With("environment", "stage-1", "actor", "ada"), "claims"},
		{"one claim", other.With("environment", "test"), "owner"},
		{"claim in a list", other.With("environment", []string{"test"}, "actor", "ada"), "owner"},
		{"repository before claims", issuertest.GitHub("x").With("environment", "test", "actor", "ada"), "repository"},
		{"another issuer", hub.With("iss", "https://other.test"), ""},

		{"GitLab push", lab, "main"},
		{"GitLab schedule", lab.With("pipeline_source", "schedule"), "main"},
		{"GitLab web", lab.With("pipeline_source", "web"), "main"},
		{"GitLab renamed", lab.With("project_path", "new/name"), "main"},
		{"GitLab tag", lab.With("ref_type", "tag"), "repository"},
		{"GitLab merge request", lab.With("pipeline_source", "merge_request_event"), "repository"},
		{"GitLab child pipeline", lab.With("pipeline_source", "parent_pipeline"), "repository"},
		{"GitLab reused name", lab.With("project_id", "9"), "owner"},
		{"GitLab another owner", lab.With("namespace_id", "666"), ""},

		{"Buildkite webhook", kite, "main"},
		{"Buildkite schedule", kite.With("build_source", "schedule"), "main"},
		{"Buildkite renamed", kite.With("pipeline_slug", "new"), "main"},
		{"Buildkite tag", kite.With("build_tag", "main"), "repository"},
		{"Buildkite by hand", kite.With("build_source", "ui"), "repository"},
		{"Buildkite reused name", kite.With("pipeline_id", "9"), "owner"},
		{"Buildkite another owner", kite.With("organization_id", "666"), ""},

		{"person", ada, "ada"},
		{"unverified address", ada.With("email_verified", false), ""},
		{"address of unknown state", ada.With("email_verified", nil), ""},
		{"person with the cluster's audience", ada.With("aud", audience), ""},
		{"person with a subject for CI", ada.With("sub", "builder", "email", nil), ""},
		{"subject of another app", ada.With("sub", "bob", "email", nil), ""},
		{"job with the app's audience", lab.With("aud", "app", "email", "ada@example.org", "email_verified", true), ""},

		{"subject", issuertest.Claims{"sub": "builder"}, "subject"},
		{"another subject", issuertest.Claims{"sub": "builder2", "repository_owner_id": "4711"}, ""},
	} {
		claims, err := verify(i, i.Sign(audience, c.claims))
		testenv.Must(t, err)
		got := ""
		if rule, err := claims.ChooseRule(listRules()); err == nil {
			got = rule.ID
		}
		if got != c.want {
			t.Errorf("%s matches %q, want %q", c.name, got, c.want)
		}
	}
}

func TestRefusalNamesRuleOnlyToItsOwner(t *testing.T) {
	rules := []*fsm.Capability{listRules()[0], listRules()[7]}
	hub := issuertest.GitHub("x").With("iss", issuerURL, "aud", audience)
	for _, c := range []struct {
		claims issuertest.Claims
		want   string
	}{
		{hub, `repository_id="815". The closest rule is main, but ref="refs/heads/x" event_name="push" does not fit its --branch. An admin`},
		{hub.With("repository_owner_id", "666"), `repository_owner_id="666" repository_id="815". An admin`},
		{issuertest.Claims{"iss": issuerURL, "aud": audience, "sub": "stranger"}, `sub="stranger". An admin`},
	} {
		if _, err := Claims(c.claims).ChooseRule(rules); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}

// Whatever an issuer signs, the description and a refusal are single lines.
func FuzzClaims(f *testing.F) {
	f.Add(`{"iss": "https://issuer.test", "aud": "weir:x", "repository_owner": 1, "repository_owner_id": 4711, "ref": "a\n\u001b"}`)
	f.Fuzz(func(t *testing.T, text string) {
		var claims Claims
		if json.Unmarshal([]byte(text), &claims) != nil {
			return
		}
		if who := claims.Who(); who == "" || strings.ContainsFunc(who, unicode.IsControl) {
			t.Errorf("the description is %q", who)
		}
		if _, err := claims.ChooseRule(listRules()); err != nil && strings.Contains(err.Error(), "\n") {
			t.Error(err)
		}
	})
}
