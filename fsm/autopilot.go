package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// Limits of the autopilot's settings.
const (
	MinVoters          = 3 // fewer voters cannot survive a failure
	maxMinVoters       = 9
	maxLeaderZones     = 16
	maxRoles           = 256
	minAutopilotDelay  = 1000 // milliseconds
	maxStableAfter     = 3600 * 1000
	maxRemoveDeadAfter = 365 * 24 * 3600 * 1000
)

// Autopilot returns the autopilot's settings and the members' roles, or nil if none were set.
func (s *State) Autopilot() *pb.Autopilot { return s.autopilot }

func (s *State) setAutopilot(c *pb.Autopilot) Result {
	if err := validateAutopilot(c); err != nil {
		return refuse(Invalid, "%v", err)
	}
	s.autopilot = c
	return Result{}
}

// keepAutopilot copies the members' roles and last settings from the old state into a restored state. It also
// copies the autopilot's settings if the old state had any. It drops LastZones, as older nodes do.
func (s *State) keepAutopilot(old *State) {
	if s.autopilot != nil || old.autopilot != nil {
		s.autopilot = &pb.Autopilot{
			Settings:     cmp.Or(old.autopilot.GetSettings(), s.autopilot.GetSettings()),
			Roles:        old.autopilot.GetRoles(),
			LastSettings: old.autopilot.GetLastSettings(),
		}
	}
}

// ValidateZone checks the name of a zone. Empty means no zone.
func ValidateZone(zone string) error {
	if zone == "" {
		return nil
	}
	return ValidateName("zone", zone)
}

// validateAutopilot checks the members' zones, and that the settings that are set are in range. a may be nil.
func validateAutopilot(a *pb.Autopilot) error {
	if len(a.GetRoles()) > maxRoles {
		return fmt.Errorf("%d members have a zone or were demoted: at most %d may", len(a.GetRoles()), maxRoles)
	}
	for _, r := range a.GetRoles() {
		if err := ValidateZone(r.GetZone()); err != nil {
			return err
		}
	}
	s := a.GetSettings()
	stable := s.GetStableAfterMs()
	dead := s.GetRemoveDeadAfterMs()
	voters := s.GetMinVoters()
	switch {
	case s == nil:
		return nil
	case s.StableAfterMs != nil && (stable < minAutopilotDelay || stable > maxStableAfter):
		return errors.New("stable-after is out of range: use 1s to 1h")
	case dead != 0 && (dead < minAutopilotDelay || dead > maxRemoveDeadAfter):
		return errors.New("remove-dead-after is out of range: use 1s to a year, or 0 for never")
	case s.MinVoters != nil && (voters < MinVoters || voters > maxMinVoters):
		return fmt.Errorf("min-voters is out of range: use %d to %d", MinVoters, maxMinVoters)
	}
	return validateLeaderZones(s)
}

func validateLeaderZones(s *pb.AutopilotSettings) error {
	zones := s.LeaderZones
	switch {
	case len(zones) > maxLeaderZones:
		return fmt.Errorf("leader-zone names %d zones: at most %d are allowed", len(zones), maxLeaderZones)
	case len(zones) > 0 && zones[0] != s.GetLeaderZone():
		return errors.New("leader_zone must be the first of leader_zones: set only one of the two")
	}
	for i, zone := range zones {
		if err := ValidateName("zone", zone); err != nil {
			return err
		}
		if slices.Contains(zones[:i], zone) {
			return fmt.Errorf("leader-zone names %s twice", zone)
		}
	}
	return ValidateZone(s.GetLeaderZone())
}
