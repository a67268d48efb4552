package idtoken

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/weirbuild/weir/proto/capability"
)

// Claims are the claims of a verified token.
type Claims map[string]any

// text returns a claim that is a string, a boolean or an exactly known number. Otherwise it returns "".
func (c Claims) text(name string) string {
	switch v := c[name].(type) {
	case string:
		return v
	case bool:
		return strconv.FormatBool(v)
	case float64:
		if math.Abs(v) < 1<<53 {
			return strconv.FormatFloat(v, 'f', -1, 64)
		}
	}
	return ""
}

func (c Claims) isOneOf(name string, values ...string) bool {
	return slices.Contains(values, c.text(name))
}

// system says how a CI system's tokens describe a run.
type system struct {
	mark string // a claim by which the system is recognised, so that a self-hosted one needs no setting

	// The claims with the ids of the owner and the repository. Ids survive a renaming, and are never reused.
	owner, repository string

	// branch returns the branch for whose own commit the run is, or "". branchClaims are the claims that it reads.
	branch       func(Claims) string
	branchClaims []string

	describe func(Claims) []string
}

var systems = []system{
	{ // GitHub and Forgejo
		mark: "repository_owner", owner: "repository_owner_id", repository: "repository_id",
		branchClaims: []string{"ref", "event_name"},
		branch: func(c Claims) string {
			// Other events, such as issue_comment, name the default branch whatever they are about.
			name, isBranch := strings.CutPrefix(c.text("ref"), "refs/heads/")
			if !isBranch || !c.isOneOf("event_name", "push", "schedule", "workflow_dispatch") {
				return ""
			}
			return name
		},
		describe: func(c Claims) []string {
			return []string{c.text("repository"), c.text("ref"), c.text("event_name"), "run", c.text("run_id")}
		},
	},
	{ // GitLab
		mark: "project_path", owner: "namespace_id", repository: "project_id",
		branchClaims: []string{"ref", "ref_type", "pipeline_source"},
		branch: func(c Claims) string {
			if c.text("ref_type") != "branch" || !c.isOneOf("pipeline_source", "push", "schedule", "web") {
				return ""
			}
			return c.text("ref")
		},
		describe: func(c Claims) []string {
			return []string{c.text("project_path"), c.text("ref_type"), c.text("ref"), c.text("pipeline_source"), "job", c.text("job_id")}
		},
	},
	{ // Buildkite
		mark: "pipeline_slug", owner: "organization_id", repository: "pipeline_id",
		branchClaims: []string{"build_branch", "build_tag", "build_source"},
		branch: func(c Claims) string {
			if c.text("build_tag") != "" || !c.isOneOf("build_source", "webhook", "schedule") {
				return ""
			}
			return c.text("build_branch")
		},
		describe: func(c Claims) []string {
			return []string{c.text("pipeline_slug"), c.text("build_branch"), c.text("build_source"), "build", c.text("build_number")}
		},
	},
}

// findSystem returns the CI system that has made the token, or nil.
func (c Claims) findSystem() *system {
	for i, s := range systems {
		if _, ok := c[s.mark]; ok {
			return &systems[i]
		}
	}
	return nil
}

// Issuer returns the claim iss.
func (c Claims) Issuer() string { return c.text("iss") }

// IsOfPerson reports whether the token is for an application of people, and not for the cluster's own audience.
func (c Claims) IsOfPerson() bool {
	return !strings.HasPrefix(c.text("aud"), capability.AudiencePrefix)
}

// CheckNonce refuses a person's token that was not requested for the login with this token's hash. So nobody
// else can use it, and neither can a token that the provider has made for another purpose.
func (c Claims) CheckNonce(tokenSHA256 []byte) error {
	if c.IsOfPerson() && c.text("nonce") != hex.EncodeToString(tokenSHA256) {
		return errors.New("the identity token has the wrong nonce, so it was made for another login: run weir login again")
	}
	return nil
}

// hasVerifiedEmail reports whether the provider has checked that the person owns the address.
func (c Claims) hasVerifiedEmail() bool { return c.text("email_verified") == "true" }

// Who describes the run or the subject, for people.
func (c Claims) Who() string {
	who := cmp.Or(c.text("sub"), "a token without a subject")
	if s := c.findSystem(); s != nil {
		who = strings.Join(s.describe(c), " ")
	} else if c.IsOfPerson() && c.hasVerifiedEmail() {
		who = cmp.Or(c.text("email"), who)
	}
	return strings.Map(func(r rune) rune { // a branch's author chooses its name
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, fmt.Sprintf("%.200s", who))
}

// show lists some claims with their values, for a refusal.
func (c Claims) show(names ...string) string {
	var shown []string
	for _, name := range names {
		shown = append(shown, fmt.Sprintf("%s=%.200q", name, c.text(name)))
	}
	return strings.Join(shown, " ")
}
