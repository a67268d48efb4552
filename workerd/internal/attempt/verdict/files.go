package verdict

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
)

// needsFiles reports whether the result of a job whose command has ended with o includes stored files.
func (f Facts) needsFiles(o *pb.Outcome) bool {
	return f.Job.StoresFiles || repeat.NeedsChanges(o, f.Job.IsAtMostOnce)
}

// findRefusal returns why the job itself is at fault for its files, or nil. kind is that of its build.
func (f Facts) findRefusal(kind pb.OutcomeKind) error {
	switch {
	case isRefusal(f.Files.Err):
		return f.Files.Err
	case f.Files.Err != nil, kind != succeeded, !f.Job.RequiresArtifacts:
		return nil
	case !f.Files.IsPacked:
		return errors.New("--require-artifacts: the build has left no files to take artifacts from")
	case len(f.Files.Missing) > 0:
		return fmt.Errorf("--require-artifacts: %s matched nothing that can be kept", owndir.List(f.Files.Missing))
	default:
		return nil
	}
}

func isRefusal(err error) bool {
	_, ok := errors.AsType[*jobfault.Failure](err)
	return ok
}

// revokeSuccess makes o the failure of a job whose files are refused or missing.
func (f Facts) revokeSuccess(o *pb.Outcome) *pb.Outcome {
	o.Kind = failed
	o.Message = ""
	if f.Files.HasNoRoom {
		o.MachineFault = pb.MachineFault_MACHINE_FAULT_NO_ROOM
	}
	return o
}

// addFiles adds the stored bundle to o, and notes about the files to its message.
func (f Facts) addFiles(o *pb.Outcome, notes ...string) *pb.Outcome {
	o.ArtifactsBundle = f.Files.Bundle
	if len(notes) > 0 {
		// Mask the notes once they are joined, since a secret may span two.
		addition := mask.String(strings.Join(notes, "; "), f.Job.Secrets...)
		o.Message = OneLine(strings.TrimPrefix(o.Message+"; "+addition, "; "))
	}
	return o
}

// ExplainUndelivered returns the report on an attempt whose offered artifacts were not stored because of err.
// announced is the report that has come with the offer. The job goes on as it would after that report.
func ExplainUndelivered(announced *pb.Outcome, err error) *pb.Outcome {
	o := proto.CloneOf(announced)
	if o.Kind == succeeded { // The cluster would make this an eviction too, but drop the message.
		o = &pb.Outcome{Kind: evicted, Command: pb.CommandState_COMMAND_STATE_SUCCEEDED, Phases: o.Phases, Usage: o.Usage}
	}
	o.ArtifactsBundle = nil
	o.Message = OneLine(strings.TrimPrefix(o.Message+"; the artifacts could not be delivered: "+err.Error(), "; "))
	return o
}
