package treesync

import (
	"cmp"
	"errors"
	"strings"
	"syscall"

	"github.com/weirbuild/weir/cli/internal/attach"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// PrepareOptions say what runs before a command in each new workspace or checkout.
type PrepareOptions struct {
	Script string
	Dir    string // of the ProjectFile, relative to the top of the tree; "": there is none
}

// AddToSpec is called once the job has its source.
func (o *PrepareOptions) AddToSpec(e *cmdenv.Env, spec *pb.JobSpec, files *FileOptions) error {
	if strings.TrimSpace(o.Script) == "" {
		return nil
	}
	spec.Prepare = jobkind.JoinPrepare(cmp.Or(o.Dir, "."), o.Script)
	if err := jobkind.CheckPrepare(spec); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if !files.pool.GetTakesPrepare() {
		spec.Prepare = ""
		e.PrintStatus("warning: prepare does not run, since pool %s has an older node or worker", files.pool.GetName())
	}
	return cmdenv.CheckText(spec)
}

// AdviseAfterFailure ends the output of a command that has failed where it may have missed the files of an earlier
// workspace. It takes and returns the error that weir exits with.
func (o *PrepareOptions) AdviseAfterFailure(e *cmdenv.Env, run *attach.Job, result error) error {
	exit, isCommands := errors.AsType[*cmdenv.CommandExit](result)
	if o.Script != "" || !run.HasNewWorkspace.Load() || !run.HasFailed || !isCommands {
		return result
	}
	if exit.Code == 128+int(syscall.SIGINT) || exit.Code == 128+int(syscall.SIGPIPE) {
		return result
	}
	cmdenv.PrintError(e.Stderr, result)
	e.PrintStatus("the command ran in a new workspace, without the ignored files of your earlier one; the key prepare in %s rebuilds them, as in \"prepare: npm ci\"", ProjectFile)
	return cmdenv.QuietExit(exit.Code)
}
