package cistep

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobspec"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// A cache does not carry one step's outputs to the next: that step may run on another worker, and a merge queue's
// copies are discarded. It would then test an older program, and pass. So in one CI job, a cache in the checkout
// serves one command, or the steps of one workspace. The runner remembers its steps in a file, one line of JSON for each.

// historyTimeout is how long the file of a CI job stays in the user's cache.
const historyTimeout = 14 * 24 * time.Hour

var isHistoryFile = owndir.Named(`weir-steps-[0-9a-f]{32}`)

// History holds the steps of this CI job. A nil History checks and records nothing.
type History struct {
	file    string       // "" if it cannot be used
	isLater bool         // the CI job has, or may have, an earlier step that has run elsewhere
	opening *stepRecord  // for a later step in a workspace: the step that has begun that
	earlier []stepRecord // those with caches in the checkout
	own     stepRecord
	spec    *pb.JobSpec
}

type stepRecord struct {
	Job        uint64            `json:"job"`
	Invocation string            `json:"invocation"` // a hash of the command and its variables
	CacheKey   string            `json:"cache_key"`
	Caches     map[string]string `json:"caches"` // the entries of JobSpec.caches, by their directories in the checkout
	Place      Place             `json:"place,omitempty"`
}

// Place says where a step runs.
type Place int

// The places of steps. Their numbers are stored.
const (
	InOwnDirectory   Place = iota // as with weir run
	InWorkspace                   // the CI job's
	InFreshWorkspace              // it begins a workspace without caches
)

// OpenHistory reads the earlier steps for the working tree at treeRoot. It returns nil if the CI system does not
// say which of its jobs this is. Only a step with a cache in the checkout is stopped by a file that cannot be used.
func OpenHistory(ctx context.Context, treeRoot string, spec *pb.JobSpec, prepare string, place Place) (*History, error) {
	h := &History{own: describeStep(spec, prepare), spec: spec}
	h.own.Place = place
	ciJob, dir := identifyCIJob(os.Getenv)
	if ciJob == "" {
		return nil, nil
	}
	err := h.readFile(ctx, dir, ciJob, treeRoot)
	if err != nil && len(h.own.Caches) == 0 {
		return &History{isLater: true}, nil
	}
	if errors.Is(err, osfile.ErrTooLarge) {
		return nil, fmt.Errorf("read which steps use the caches in the checkout: %w; delete it, and run the CI job again", err)
	}
	if err != nil {
		return nil, fmt.Errorf("remember which steps use the caches in the checkout: %w; "+
			"set XDG_CACHE_HOME to a directory outside the checkout that the step may write to", err)
	}
	return h, nil
}

func describeStep(spec *pb.JobSpec, prepare string) stepRecord {
	command := jobspec.CommandOf(spec)
	var variables []string
	for _, v := range command.Env {
		variables = append(variables, v.Name+"="+v.Value)
	}
	slices.Sort(variables)
	invocation := sha256.Sum256(stablefmt.Appendf(nil, "%q %q %q %q", command.Argv, command.Dir, variables, prepare))
	step := stepRecord{Invocation: fmt.Sprintf("%x", invocation), CacheKey: spec.CacheKey, Caches: map[string]string{}}
	for _, cache := range spec.Caches {
		if dir, ok := kinds.FindCacheInCheckout(command, cache); ok {
			step.Caches[dir] = cache
		}
	}
	return step
}

// readFile creates the file if necessary, so that a step that could not be recorded does not start.
func (h *History) readFile(ctx context.Context, dir, ciJob, treeRoot string) (err error) {
	if dir == "" {
		if dir, err = chooseHistoryDir(ctx, treeRoot); err != nil {
			return err
		}
	}
	h.file = filepath.Join(dir, fmt.Sprintf("weir-steps-%.16x", sha256.Sum256([]byte(ciJob+"\x00"+treeRoot))))
	file, err := os.OpenFile(h.file, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	text, err := osfile.ReadAtMost(h.file, osfile.MaxListBytes)
	if err != nil {
		return err
	}
	for line := range bytes.Lines(text) {
		var step stepRecord
		if err := json.Unmarshal(line, &step); err != nil {
			return fmt.Errorf("read %s: %w", h.file, err)
		}
		h.isLater = h.isLater || step.Place == InOwnDirectory || h.own.Place != InWorkspace
		h.followWorkspace(step)
		if len(step.Caches) > 0 {
			h.earlier = append(h.earlier, step)
		}
	}
	if h.opening != nil { // a workspace has the caches of its first step
		maps.Copy(h.own.Caches, h.opening.Caches)
		h.own.CacheKey = h.opening.CacheKey
	}
	return nil
}

// followWorkspace notes an earlier step if it has begun the workspace in which this step runs.
func (h *History) followWorkspace(step stepRecord) {
	begins := step.Place == InFreshWorkspace || (step.Place == InWorkspace && h.opening == nil)
	if begins && h.own.Place == InWorkspace {
		h.opening = &step
	}
}

func chooseHistoryDir(ctx context.Context, treeRoot string) (string, error) {
	dir, err := upload.MakeCacheDir(ctx, "ci-steps", treeRoot)
	if err != nil { // in an image without root, the user often has no home
		dir = filepath.Join(os.TempDir(), fmt.Sprint("weir-ci-steps-", os.Geteuid()))
		if err := makePrivateDir(dir); err != nil {
			return "", err
		}
	}
	upload.RemoveExpired(dir, isHistoryFile, historyTimeout)
	return dir, nil
}

// makePrivateDir makes a directory in a place that all users share. It refuses one that another user has put
// there, or could write to: that user could remove steps, or make weir append to any file through a link.
func makePrivateDir(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	owner, _, hasOwner := osfile.OwnerOf(info) // on Windows, each user has a temporary directory
	isOpenToOthers := hasOwner && (owner != os.Geteuid() || info.Mode()&0o077 != 0)
	if !info.IsDir() || isOpenToOthers {
		return fmt.Errorf("%s is not a directory that only this user can use", dir)
	}
	return nil
}

// MayHaveEarlierSteps reports whether an earlier step of this CI job has submitted a job outside this step's
// workspace, or the record of that is unreadable.
func (h *History) MayHaveEarlierSteps() bool { return h != nil && h.isLater }

// RecordJob adds this step, which has submitted a job.
func (h *History) RecordJob(id uint64) error {
	if h == nil || h.file == "" {
		return nil
	}
	h.own.Job = id
	file, err := os.OpenFile(h.file, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(file).Encode(h.own), file.Close())
}

// CheckEarlierSteps returns an error if an earlier step with another command builds into one of this step's caches,
// unless this step gets that directory as an input.
func (h *History) CheckEarlierSteps(ctx context.Context, cl *client.Client) error {
	if h == nil || !slices.ContainsFunc(h.earlier, func(step stepRecord) bool { return len(h.listSharedCaches(step)) > 0 }) {
		return nil
	}
	jobs := map[uint64]*pb.Job{}
	for _, step := range h.earlier {
		job, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: step.Job})
		if err != nil && !client.Refused(err) { // after a refusal job is nil, and weir cannot tell
			return fmt.Errorf("read job %d, an earlier step: %w", step.Job, err)
		}
		jobs[step.Job] = job
	}
	// Name the latest step first. Its directory also has the work of the steps that were its inputs.
	for _, step := range slices.Backward(h.earlier) {
		for _, dir := range h.listSharedCaches(step) {
			if mayHaveBuilt(jobs[step.Job], step.Caches[dir]) && !h.getsWorkOf(step.Job, h.spec.Inputs, jobs, dir) {
				return h.describeRefusal(step.Job, dir)
			}
		}
	}
	return nil
}

// listSharedCaches returns the directories of the caches that an earlier step with another command has too.
func (h *History) listSharedCaches(step stepRecord) (dirs []string) {
	if step.Invocation == h.own.Invocation || step.CacheKey != h.own.CacheKey {
		return nil
	}
	readsNoCache := h.own.Place == InFreshWorkspace || (h.opening != nil && h.opening.Place == InFreshWorkspace)
	if readsNoCache || (step.Place != InOwnDirectory && h.own.Place == InWorkspace) {
		return nil
	}
	for dir := range step.Caches {
		if h.own.Caches[dir] != "" {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return dirs
}

// mayHaveBuilt reports whether a later step could expect the outputs of a job in a cache. A step that runs beside
// the job cannot. job is nil if it is unknown.
func mayHaveBuilt(job *pb.Job, cache string) bool {
	if job == nil {
		return true
	}
	mayHaveStarted := func(a *pb.Attempt) bool { return a.Outcome.GetCommand() != pb.CommandState_COMMAND_STATE_NOT_STARTED }
	hasRun := job.State == pb.JobState_JOB_STATE_SETTLED && slices.ContainsFunc(job.Attempts, mayHaveStarted)
	return hasRun && !slices.Contains(job.Outcome.GetUnchangedCaches(), cache)
}

// getsWorkOf reports whether inputs bring a directory with the work of the job wanted, directly or through the inputs
// of their own jobs. Inputs are unpacked in their order, and an artifact may hold old outputs from the cache. So an
// input does not count if an earlier step's directory is unpacked over it.
func (h *History) getsWorkOf(wanted uint64, inputs []uint64, jobs map[uint64]*pb.Job, dir string) bool {
	oldestAbove := uint64(math.MaxUint64) // of the inputs with the directory that are unpacked later; ids grow with time
	for _, id := range slices.Backward(inputs) {
		job := jobs[id]
		if job == nil || !h.hasDirectory(job, dir) || id > oldestAbove {
			continue
		}
		if id == wanted || h.getsWorkOf(wanted, job.Spec.GetInputs(), jobs, dir) {
			return true
		}
		oldestAbove = id
	}
	return false
}

// hasDirectory reports whether a job's artifacts, as an input of this step, are a whole directory of the checkout.
func (h *History) hasDirectory(job *pb.Job, dir string) bool {
	workingDir := path.Clean(jobspec.CommandOf(h.spec).Dir)
	isSameWorkingDir := workingDir == path.Clean(jobspec.CommandOf(job.Spec).GetDir())
	return isSameWorkingDir && bundle.Selects(job.Spec.GetArtifacts(), h.nameAsArtifact(dir))
}

// nameAsArtifact returns a directory of the checkout relative to this step's working directory.
func (h *History) nameAsArtifact(dir string) string {
	name, _ := filepath.Rel(path.Clean(jobspec.CommandOf(h.spec).Dir), dir) // cannot fail: both are relative, and inside the checkout
	return filepath.ToSlash(name)
}

func (h *History) describeRefusal(job uint64, dir string) error {
	return cmdenv.UsageError("an earlier step, job %d, builds into the cache %s with another command or other variables. "+
		"This step could find older outputs there, and pass, so it has not started.\n"+
		"Write weir exec in all steps of this CI job, so that they share one directory. Or join the two steps into one command.\n"+
		"Or use weir run in both, and pass the whole directory: add %s to the earlier step, and give its job as the last --input of this one.\n"+
		"A step that builds everything itself may take its own --cache-key. A step that only tests or packs would find nothing there, and may pass.",
		job, ui.DisplayName(h.own.Caches[dir]), ui.CommandLine([]string{"--artifact", h.nameAsArtifact(dir)}))
}
