package upload

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// The steps of a CI job have one place of their own in the tree's state, whatever their pools and images. A kept
// runner's next CI job thus gets another workspace.

// maxCIJobs is how many CI jobs a tree's state remembers. More than one is needed only if they overlap in one checkout.
const maxCIJobs = 8

// ErrOtherSetting means that the earlier steps of a CI job have used another pool, image, user or platform.
var ErrOtherSetting = errors.New("the earlier steps have used another pool, --image, --user or --platform")

// stepsState is the part of a placeState that only a CI job has.
type stepsState struct {
	ID      string    `json:"id"`      // of the workspace
	Setting string    `json:"setting"` // the pool, image, user and platform of the steps
	IsFresh bool      `json:"fresh,omitempty"`
	Begun   time.Time `json:"begun"`
	Ended   time.Time `json:"ended,omitzero"` // of the last step; zero while one runs
	// Periods are those of the checkout, as the first step has found them. nil: no step has looked yet.
	Periods []period `json:"periods,omitzero"`
}

func placeOfCIJob(ciJob string) string {
	return fmt.Sprintf("CI job %.8x", sha256.Sum256([]byte(ciJob)))
}

// findSteps returns the place of a CI job. It makes one for its first step.
func (s *workspaceState) findSteps(place string) *placeState {
	p := s.findPlace(place)
	if p.Steps == nil {
		*p = placeState{Started: new(uint64(0)), Steps: &stepsState{ID: NewWorkspaceID(), Begun: time.Now()}}
		s.forgetOldCIJobs(place)
	}
	return p
}

// recallPeriods returns what find has returned for the first step of a CI job. A period that was found anew would end at
// another time once the runner has edited or staged one file. The worker would then take all others for touched: it
// would rebuild them, and undo the steps' changes to them.
func (w *Workspace) recallPeriods(ctx context.Context, ciJob string, find func() []period) (periods []period) {
	// Ignore the error: if the state cannot be written, BeginStep fails and says why.
	_ = w.changeState(ctx, func(s *workspaceState) {
		w.claimState(s)
		steps := s.findSteps(placeOfCIJob(ciJob)).Steps
		if steps.Periods == nil {
			steps.Periods = find()
		}
		periods = steps.Periods
	})
	return periods
}

// BeginStep is BeginCommand for a step of a CI job. isFresh gives that CI job another, empty workspace.
func (w *Workspace) BeginStep(ctx context.Context, ciJob, pool string, spec *pb.JobSpec, isFresh bool) (request *pb.Workspace, err error) {
	w.place = placeOfCIJob(ciJob)
	w.setting = describeSetting(spec) + " in pool " + pool
	stateErr := w.changeState(ctx, func(s *workspaceState) {
		w.claimState(s)
		p := s.findSteps(w.place)
		if isFresh {
			fresh := &stepsState{ID: NewWorkspaceID(), IsFresh: true, Begun: time.Now(), Periods: p.Steps.Periods}
			*p = placeState{Started: new(uint64(0)), Steps: fresh}
		}
		if p.isUsed() && p.Steps.Setting != w.setting {
			err = ErrOtherSetting
			return
		}
		request = &pb.Workspace{Id: p.Steps.ID, Fresh: p.Steps.IsFresh && !p.isUsed()}
		w.lastEnded = p.Steps.Ended
		w.numberCommand(p, request)
	})
	return request, cmp.Or(stateErr, err)
}

func (s *workspaceState) forgetOldCIJobs(current string) {
	others := slices.DeleteFunc(slices.Collect(maps.Keys(s.Places)), func(name string) bool {
		return name == current || s.Places[name] == nil || s.Places[name].Steps == nil
	})
	slices.SortFunc(others, func(a, b string) int { return s.Places[b].Steps.Begun.Compare(s.Places[a].Steps.Begun) })
	for _, name := range others[min(len(others), maxCIJobs-1):] {
		delete(s.Places, name)
	}
}

// hasLeftSteps reports whether the current command is a step whose CI job has since begun another workspace.
func (w *Workspace) hasLeftSteps(p *placeState, request *pb.Workspace) bool {
	return w.setting != "" && (p.Steps == nil || p.Steps.ID != request.Id)
}

// LastStepEnded returns when the step before the current one has ended. It is zero if that one may still be running.
func (w *Workspace) LastStepEnded() time.Time { return w.lastEnded }

// OpeningJob returns the job that has last opened the current command's workspace, or 0.
func (w *Workspace) OpeningJob() uint64 {
	if w.open == noJob {
		return 0
	}
	return w.open
}
