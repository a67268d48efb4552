package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/artifacts"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// A job's artifacts are packed when its build ends, and are stored in the cluster before its outcome
// is returned. A build succeeds only if they are stored. A failed build keeps its failure whatever
// becomes of them, since another attempt could hide that failure.

// Two cases go beyond that. An offer keeps the packed artifacts on the worker's disk, so that
// an interrupted attempt can deliver them later. A rescue stores what a stopped command has changed in its
// workspace, so that its user does not lose that work.

// Limits on how many notes about artifacts go into a job's log and into its outcome.
const (
	maxLoggedNotes  = 100
	maxOutcomeNotes = 3
)

// Tree says where a build has left its files.
type Tree = jobtree.Tree

// WantsArtifacts reports whether CollectArtifacts does anything.
func (t Task) WantsArtifacts() bool { return t.collect != nil }

// CollectArtifacts packs the job's artifacts. An executor calls it from Run, at most once, after
// the build has ended in any way and all its processes are gone. The job's time limit does not
// apply to the packing. The files may be removed as soon as the call returns.
func (t Task) CollectArtifacts(from Tree) {
	if t.collect != nil {
		t.collect(from)
	}
}

// WithFiles wraps next so that the artifacts it collects are stored in the cluster before the
// outcome is returned.
func WithFiles(next Executor) Executor { return withFiles{next} }

type withFiles struct{ next Executor }

// Run runs the job, and then stores the files that it has packed. The outcome is returned only after that,
// since storing can change it. Nothing is stored for a job that was cancelled or evicted, or ended with an
// error, except in a rescue of its changes.
func (e withFiles) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	if !repeat.StoresFiles(t.Spec) {
		return e.next.Run(ctx, t, out)
	}
	if t.Files == nil {
		return nil, errors.New("the job has artifacts, but there is no cluster to store them")
	}
	if err := artifacts.CheckPatterns(t.Spec); err != nil {
		return BlameJob(nil, err)
	}
	c := &collection{
		log:          &lineWriter{to: out, atStart: true},
		secrets:      t.listMaskedValues(),
		isRequired:   t.Spec.RequireArtifacts,
		isDeployment: t.Spec.AtMostOnce || t.Spec.GetConcurrency().GetKey() != "",
		storing:      ctx,
	}
	defer c.endStoring()
	defer c.releaseArtifacts(ctx, t.Files)
	if t.OnExit != nil {
		c.onExit = t.OnExit
		t.OnExit = c.recordExit
	}
	t.collect = func(from jobtree.Tree) { c.packArtifacts(ctx, t, from) }

	outcome, err := e.next.Run(ctx, t, c.log)
	if c.isRescue {
		return c.rescueChanges(c.storing, ctx, t.Console)
	}
	wasStopped := outcome.GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED || outcome.GetKind() == pb.OutcomeKind_OUTCOME_EVICTED
	if err != nil || wasStopped {
		c.hasOffer = c.hasOffer && isInterruption(ctx, err)
		return outcome, err
	}

	c.keepOffer(t.Files, outcome)
	hasFailed := outcome.GetKind() == pb.OutcomeKind_OUTCOME_FAILED
	outcome, err = c.storeArtifacts(c.storing, proto.CloneOf(outcome))
	wasInterrupted := ctx.Err() != nil && !c.isStored
	// Only a cancellation replaces a failure: after an error, another attempt could hide it.
	if wasInterrupted && (!hasFailed || errors.Is(context.Cause(ctx), ErrCancelled)) {
		return Ended(ctx)
	}
	return outcome, err
}

// collection holds the artifacts of one attempt until they are stored in the cluster.
type collection struct {
	log        *lineWriter
	secrets    [][]byte // values to mask in messages, since a job can put secrets into file names
	isRequired bool     // every artifact pattern must match (--require-artifacts)
	// isDeployment is set for a job that is not repeated after its command has succeeded. Its user must
	// learn that, so a refusal of its artifacts must not look like a failure of the command.
	isDeployment bool

	onExit func(*pb.Outcome)          // the task's own OnExit, which recordExit wraps
	exit   atomic.Pointer[pb.Outcome] // the first outcome that the executor has reported; nil: none yet

	// storing limits the packing and the upload. It is the attempt's context, but lasts for a grace
	// period beyond that if the job's workspace has changes.
	storing        context.Context
	endGracePeriod func() // nil: storing has no grace period

	artifacts *jobfiles.Artifacts // nil: none were packed
	err       error               // why the artifacts could not be packed or stored
	isRescue  bool                // the artifacts are the workspace changes of a command that was stopped
	isStored  bool
	hasOffer  bool // the artifacts are kept on disk, to be offered to the cluster if the attempt is interrupted
}

// recordExit passes on the outcome with which the build has exited, and remembers the first one.
func (c *collection) recordExit(o *pb.Outcome) {
	c.onExit(o)
	c.exit.CompareAndSwap(nil, proto.CloneOf(o))
}

// packArtifacts implements Task.CollectArtifacts. ctx is the attempt's context.
func (c *collection) packArtifacts(ctx context.Context, t Task, from jobtree.Tree) {
	if t.Files.Workspace().HasChanges() {
		c.storing, c.endGracePeriod = withGracePeriod(ctx, t.Kill)
	}
	c.isRescue = t.Files.Workspace().IsRescuingChanges()
	if c.storing.Err() == nil {
		c.artifacts, c.err = t.Files.PackArtifacts(c.storing, from, t.Disks, c.secrets)
	} else {
		c.err = context.Cause(c.storing)
	}
	if !c.isRescue {
		// Keep the offer now, since saving caches and the health command take their time.
		c.keepOffer(t.Files, c.exit.Load())
	}
}

// endStoring ends the grace period, if packArtifacts has begun one.
func (c *collection) endStoring() {
	if c.endGracePeriod != nil {
		c.endGracePeriod()
	}
}

func (c *collection) writeLine(line string) {
	// a broken log is reported when its last line is written
	_ = c.log.writeLine(oneLine(mask.String(line, c.secrets...)))
}

// Write implements io.Writer for whole lines.
func (c *collection) Write(line []byte) (int, error) {
	c.writeLine(string(line))
	return len(line), nil
}

// storeArtifacts uploads the artifacts, and notes in the outcome which ones are missing.
func (c *collection) storeArtifacts(ctx context.Context, o *pb.Outcome) (*pb.Outcome, error) {
	switch {
	case c.artifacts != nil:
		for _, note := range shortenNotes(c.artifacts.Notes, maxLoggedNotes) {
			c.writeLine(logtext.Artifacts + note)
		}
		if c.artifacts.SecretNote != "" {
			c.writeLine(logtext.Artifacts + c.artifacts.SecretNote)
		}
		c.err = c.artifacts.Upload(ctx, c)
		c.isStored = c.err == nil
		if c.artifacts.Bundle != "" || (c.isStored && c.hasOffer) {
			o.ArtifactsBundle = new(c.artifacts.Bundle)
		}
		c.err = cmp.Or(c.err, c.artifacts.Refusal)
	case c.err == nil && ctx.Err() == nil:
		c.writeLine(logtext.NoArtifacts + ": the build has left no files to take them from")
	}
	return c.applyArtifactResult(o)
}

// applyArtifactResult changes a build's outcome by what has become of its artifacts.
func (c *collection) applyArtifactResult(o *pb.Outcome) (*pb.Outcome, error) {
	hasSucceeded := o.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED
	var notes []string
	if c.artifacts != nil && hasSucceeded {
		// Put the notes only into a successful outcome. In a failed one they would read as the
		// cause of the failure.
		notes = shortenNotes(c.artifacts.Notes, maxOutcomeNotes)
	}
	hasDeployed := c.isDeployment && hasSucceeded
	if hasDeployed && !c.isStored && c.isJobAtFault() {
		return nil, errors.New(mask.String(c.err.Error(), c.secrets...)) // not wrapped, so it is no failure of the job
	}
	if c.err == nil && c.isRequired && hasSucceeded {
		c.err = c.checkRequired()
	}
	switch {
	case c.err == nil:
	case c.isJobAtFault():
		notes = []string{c.err.Error()}
		if hasSucceeded {
			o.Kind = pb.OutcomeKind_OUTCOME_FAILED
			o.Message = ""
			if _, ok := errors.AsType[*jobfiles.NoRoomError](c.err); ok {
				o.MachineFault = pb.MachineFault_MACHINE_FAULT_NO_ROOM
			}
		}
	case !hasSucceeded:
		// Keep the failed outcome and return no error: another attempt could hide the failure.
		notes = []string{"the artifacts were not stored: " + c.err.Error()}
	default:
		return nil, &maskedError{mask.String(c.err.Error(), c.secrets...), c.err}
	}
	if len(notes) > 0 {
		addition := mask.String(strings.Join(notes, "; "), c.secrets...)
		o.Message = oneLine(strings.TrimPrefix(o.Message+"; "+addition, "; "))
	}
	return o, nil
}

// isJobAtFault reports whether the artifacts were refused or are missing, so that another attempt would
// not help.
func (c *collection) isJobAtFault() bool {
	_, ok := errors.AsType[*jobfault.Failure](c.err)
	return ok
}

// checkRequired returns the failure of a job with --require-artifacts if an artifact is missing,
// and otherwise nil.
func (c *collection) checkRequired() error {
	switch {
	case c.artifacts == nil:
		return jobfault.Failed("--require-artifacts: the build has left no files to take artifacts from")
	case len(c.artifacts.Missing) > 0:
		return jobfault.Failed("--require-artifacts: %s matched nothing that can be kept", owndir.List(c.artifacts.Missing))
	}
	return nil
}

func shortenNotes(notes []string, limit int) []string {
	if len(notes) <= limit {
		return notes
	}
	return append(notes[:limit:limit], fmt.Sprintf("and %d more", len(notes)-limit))
}
