package workspaces

import (
	"os"
	"slices"

	"github.com/weirbuild/weir/proto/bundle"
)

// A command that joins shells at their prompts gets the user's index and refs. The shells get their own back
// when that command ends, or before their next line. While two commands are busy, one .git cannot suit both, so
// the later command is warned of a difference. The gate's lock is held for all functions here.

// prepareGit is called for a command that has just joined. It returns a warning, or "".
func (s *editSession) prepareGit() string {
	isBusy := func(other *editSession) bool { return other != s && !other.command.IsIdle }
	switch {
	case s.hasPrompts: // shells share their index, as those of one working tree do
		s.reclaimGit()
	case slices.ContainsFunc(s.sessions, isBusy):
		s.wantsUsersGit = s.tracker.HasGitAside()
	default:
		s.setGitAside()
		s.wantsUsersGit = s.tracker.HasGitAside()
	}
	return s.describeGitDifference()
}

func (g *editGate) setGitAside() {
	if g.changeGit(g.tracker.SetGitAside) != nil {
		g.reclaimGit() // the commands are then warned of the difference
	}
}

// reclaimGit puts the shells' index and refs back, and warns the commands that have had the user's.
func (g *editGate) reclaimGit() {
	if !g.tracker.HasGitAside() {
		return
	}
	g.putGitBack()
	for _, s := range g.sessions {
		if s.wantsUsersGit && !s.hasEnded {
			if warning := g.describeGitDifference(); warning != "" {
				s.notice(warning)
			}
		}
		s.wantsUsersGit = false
	}
}

// releaseGit is called for a command that has ended.
func (s *editSession) releaseGit() {
	s.wantsUsersGit = false
	if !slices.ContainsFunc(s.sessions, func(other *editSession) bool { return other.wantsUsersGit }) {
		s.putGitBack()
	}
}

func (g *editGate) putGitBack() {
	if g.dir == "" || !g.tracker.HasGitAside() {
		return
	}
	err := g.changeGit(g.tracker.PutGitBack)
	for _, s := range g.sessions {
		if err != nil && s.hasPrompts {
			s.notice("warning: the worker cannot put this shell's index and refs back: " + err.Error())
		}
	}
}

// changeGit calls a function that changes .git on behalf of the user, so that it does not count as the work of a shell's lines.
func (g *editGate) changeGit(change changeFunc) error {
	return g.withScratchDir(func(root *os.Root, scratchDir string, owner *bundle.Owner) error {
		defer g.renewHeadStamps(root, g.tracker.StampHeads(root))
		return change(root, scratchDir, owner)
	})
}

func (g *editGate) describeGitDifference() string {
	const failure = "warning: the worker cannot compare git's index and refs with yours: "
	root, err := g.tree.OpenCheckout()
	if err != nil {
		return failure + err.Error()
	}
	defer root.Close()
	warning, err := g.tracker.DescribeGitDifference(root)
	if err != nil {
		return failure + err.Error()
	}
	return warning
}
