package fleet

import (
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/proto/capability"
)

// A worker with --teams keeps its pool's clients apart. The worker capability of a new pool has a mark that says
// whether the pool's workers get that setting. Set-up follows the mark when a machine first becomes a worker, and
// the command line wins over it. The capability of an older pool has no mark, and its workers get --teams only
// from the command line, the plan, or another worker of the pool.

// TeamsFlag is what a command line says about --teams.
type TeamsFlag int

// The values of a TeamsFlag.
const (
	TeamsNotGiven TeamsFlag = iota
	TeamsOn
	TeamsOff
)

// resolveFor returns the flag with the mark of the worker's capability applied. TeamsNotGiven then means that the
// machine keeps what it has. Without a mark, --teams=false takes teams from no machine.
func (f TeamsFlag) resolveFor(c capability.Capability, isNewWorker bool) TeamsFlag {
	hasTeams, isMarked := capfile.ReadTeamsMark(c)
	switch {
	case f == TeamsNotGiven && hasTeams && isNewWorker:
		return TeamsOn
	case f == TeamsOff && !isMarked:
		return TeamsNotGiven
	}
	return f
}

// markNewPool gives a capability the flag's mark, if the flag is given and the capability's pool does not exist yet.
func (f TeamsFlag) markNewPool(c capability.Capability) (capability.Capability, error) {
	if f == TeamsNotGiven || c.Param(capability.ParamPending) == "" {
		return c, nil
	}
	return capfile.WithTeamsMark(f == TeamsOn)(c)
}

// markNewPoolFile applies markNewPool to a file, and returns the capability that the file then has.
func (f TeamsFlag) markNewPoolFile(file string) (capability.Capability, error) {
	old, err := capability.Load(file)
	if err != nil {
		return old, err
	}
	marked, err := f.markNewPool(old)
	if err != nil || marked.Reveal() == old.Reveal() {
		return old, err
	}
	return marked, marked.Save(file)
}
