package api

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// findSharedUse checks that the caller may read the inputs of a new job. It returns a record of
// what the job uses from other clients' shared jobs, or nil if it uses nothing.
func (s *jobService) findSharedUse(id auth.Identity, req *pb.SubmitRequest) (_ *pb.SharedUse, err error) {
	if len(req.Spec.Inputs) == 0 && req.Spec.Reopens == 0 {
		return nil, nil
	}
	use := &pb.SharedUse{}
	s.Store.View(func(st *fsm.State) {
		if use.InputsOf, err = findInputOwners(st, id, req.Spec.Inputs); err == nil {
			err = addSharedSource(use, st, id, req)
		}
	})
	if err != nil || (use.SourceOf == "" && len(use.InputsOf) == 0) {
		return nil, err
	}
	return use, nil
}

// findInputOwners returns the other clients whose shared jobs are among the inputs. It returns an
// error if the caller may not read an input's artifacts. An input job that has expired is skipped
// and left for the state machine to refuse, because a repeated submit must still get its original
// answer.
func findInputOwners(st *fsm.State, id auth.Identity, inputs []uint64) (owners []string, _ error) {
	for _, input := range inputs {
		job, err := st.Job(fsm.JobID(input))
		if refusal, ok := errors.AsType[*fsm.Refusal](err); ok {
			if refusal.Kind == fsm.Expired {
				continue
			}
			return nil, &fsm.Refusal{Kind: refusal.Kind, Message: fmt.Sprintf("--input %d: %s", input, refusal.Message)}
		}
		if err := id.MaySee(st, job); err != nil {
			return nil, err
		}
		if id.SharedAccess(st, job) != pb.JobAccess_JOB_ACCESS_UNSPECIFIED && !slices.Contains(owners, job.Client) {
			owners = append(owners, job.Client)
		}
	}
	return owners, nil
}

// addSharedSource handles a job that reopens another client's shared job and has the same source.
// It records in use that the new job may read the old job's uploads and, if it asks for that, copy
// its kept directory. All other jobs can only use their own client's uploads and directories.
//
// Access to a kept directory is denied with an Expired refusal, because clients of all releases
// then fall back to starting from the source.
func addSharedSource(use *pb.SharedUse, st *fsm.State, id auth.Identity, req *pb.SubmitRequest) error {
	old, err := st.Job(fsm.JobID(req.Spec.Reopens))
	if err != nil {
		return nil
	}
	access := id.SharedAccess(st, old)
	oldSpec := new(pb.JobSpec)
	if access == pb.JobAccess_JOB_ACCESS_UNSPECIFIED || proto.Unmarshal(old.Spec, oldSpec) != nil || !hasSameSource(req, old, oldSpec) {
		return nil
	}
	const keptAccess = pb.JobAccess_JOB_ACCESS_KEPT_DIRECTORIES
	switch {
	case req.Spec.Workspace != nil:
		return invalidError("a job that looks into another client's job has no workspace")
	case req.Spec.KeptOn == "":
	case oldSpec.Sealed != nil:
		return &fsm.Refusal{
			Kind:    fsm.Expired,
			Message: fmt.Sprintf("job %d had secrets or credentials, so only client %s gets its kept directory", old.ID, old.Client),
		}
	case !slices.Equal(req.Spec.Inputs, oldSpec.Inputs):
		// The kept directory contains the old job's inputs, which may belong to a third client. The
		// new job must name the same inputs, so that access to them is checked.
		return invalidError("a copy of the directory of job %d needs that job's inputs", old.ID)
	case access < keptAccess:
		return &fsm.Refusal{Kind: fsm.Expired, Message: fmt.Sprintf("job %d has a kept directory, but for a copy an admin must run `%s`",
			old.ID, fsm.ShareCommand(old.Client, id.Client, keptAccess))}
	}
	use.SourceOf = old.Client
	use.CopiesKept = req.Spec.KeptOn != ""
	return nil
}

// hasSameSource reports whether a new job starts from the uploads or the commits of an old one.
func hasSameSource(req *pb.SubmitRequest, old *fsm.Job, oldSpec *pb.JobSpec) bool {
	git := req.Spec.GetGit()
	oldGit := oldSpec.GetGit()
	return req.Pool == old.Pool && req.UploadDetails == old.UploadDetails &&
		req.Spec.Upload == oldSpec.Upload && proto.Equal(req.Spec.Layers, oldSpec.Layers) &&
		git.GetUrl() == oldGit.GetUrl() && slices.Equal(git.GetCommits(), oldGit.GetCommits()) &&
		git.GetNoHistory() == oldGit.GetNoHistory() && git.GetNoSubmodules() == oldGit.GetNoSubmodules()
}
