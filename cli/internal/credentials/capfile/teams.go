package capfile

import "github.com/weirbuild/weir/proto/capability"

// The values of capability.ParamTeams.
const (
	teamsYes = "yes"
	teamsNo  = "no"
)

// WithTeamsMark marks a new pool's worker capability for teams, or against them.
func WithTeamsMark(hasTeams bool) Finisher {
	mark := teamsNo
	if hasTeams {
		mark = teamsYes
	}
	return func(c capability.Capability) (capability.Capability, error) {
		return c.With(capability.ParamTeams, mark)
	}
}

// WithTeamsMarkOf gives a capability the mark of another one of its pool, if that has a mark.
func WithTeamsMarkOf(other capability.Capability) Finisher {
	hasTeams, isMarked := ReadTeamsMark(other)
	if isMarked {
		return WithTeamsMark(hasTeams)
	}
	return func(c capability.Capability) (capability.Capability, error) { return c, nil }
}

// ReadTeamsMark reports whether a worker capability is marked for teams, and whether it has a mark at all.
func ReadTeamsMark(c capability.Capability) (hasTeams, isMarked bool) {
	mark := c.Param(capability.ParamTeams)
	return mark == teamsYes, mark == teamsYes || mark == teamsNo
}
