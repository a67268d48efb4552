package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/artifacts"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// A job's artifacts are packed when its build ends, and are stored in the cluster before its outcome
// is returned. Package verdict says what they do to that outcome.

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

// runAndStoreFiles runs the build, and then stores the files that it has packed. Nothing is stored for a build
// without a result, except in a rescue of its changes.
func (e judged) runAndStoreFiles(ctx context.Context, t Task, out io.Writer) {
	f := t.Facts
	if t.Files == nil {
		f.Err = errors.New("the job has artifacts, but there is no cluster to store them")
		return
	}
	if err := artifacts.CheckPatterns(t.Spec); err != nil {
		f.Build.Outcome, f.Build.Err = BlameJob(nil, err)
		return
	}
	c := &collection{log: &lineWriter{to: out, atStart: true}, job: f.Job, storing: ctx}
	defer c.endStoring()
	defer c.releaseArtifacts(ctx, t.Files)
	if t.OnExit != nil {
		c.onExit = t.OnExit
		t.OnExit = c.recordExit
	}
	t.collect = func(from jobtree.Tree) { c.packArtifacts(ctx, t, from) }

	e.runBuild(ctx, t, c.log)
	switch build := verdict.JudgeBuild(*f); {
	case c.hasNothingToStore(t):
		return
	case c.isRescue:
		c.rescueChanges(t.Console)
	case build.HasResult():
		c.keepOffer(t.Files, *f)
		c.storeArtifacts()
	default:
		c.hasOffer = c.hasOffer && isInterruption(ctx, build.Err)
		return
	}
	f.Files = c.describeFiles()
	if ctx.Err() != nil {
		outcome, err := Ended(ctx)
		f.Files.Stop = &verdict.End{Outcome: outcome, Err: err}
	}
}

// collection holds the artifacts of one attempt until they are stored in the cluster.
type collection struct {
	log *lineWriter
	job verdict.Job

	onExit func(*pb.Outcome)          // the task's own OnExit, which recordExit wraps
	exit   atomic.Pointer[pb.Outcome] // the first outcome that the executor has reported; nil: none yet

	// storing limits the packing and the upload. It is the attempt's context, but lasts for a grace
	// period beyond that if the job's workspace has changes.
	storing        context.Context
	endGracePeriod func() // nil: storing has no grace period

	artifacts *jobfiles.Artifacts // nil: none were packed
	err       error               // why the artifacts could not be packed or stored
	bundle    *string             // see pb.Outcome.ArtifactsBundle
	isRescue  bool                // the artifacts are the workspace changes of a command that was stopped
	isStored  bool
	hasOffer  bool // the artifacts are kept on disk, to be offered to the cluster if the attempt is interrupted
}

// describeFiles returns what has become of the artifacts so far.
func (c *collection) describeFiles() verdict.Files {
	files := verdict.Files{IsStored: c.isStored, IsRescue: c.isRescue, Bundle: c.bundle, Err: c.err}
	_, files.HasNoRoom = errors.AsType[*jobfiles.NoRoomError](c.err)
	if c.artifacts != nil {
		files.IsPacked = true
		files.Notes = shortenNotes(c.artifacts.Notes, maxOutcomeNotes)
		files.Missing = c.artifacts.Missing
	}
	return files
}

// recordExit passes on the outcome with which the build has exited, and remembers the first one.
func (c *collection) recordExit(o *pb.Outcome) {
	c.onExit(o)
	c.exit.CompareAndSwap(nil, proto.CloneOf(o))
}

// hasNothingToStore reports whether the job is a CI step that has neither artifacts nor changes to send.
func (c *collection) hasNothingToStore(t Task) bool {
	return !c.job.StoresFiles && !t.Files.Workspace().SendsStepChanges()
}

// packArtifacts implements Task.CollectArtifacts. ctx is the attempt's context.
func (c *collection) packArtifacts(ctx context.Context, t Task, from jobtree.Tree) {
	if c.hasNothingToStore(t) {
		return
	}
	if t.Files.Workspace().HasChanges() {
		c.storing, c.endGracePeriod = withGracePeriod(ctx, t.Kill)
	}
	c.isRescue = t.Files.Workspace().IsRescuingChanges()
	if c.storing.Err() == nil {
		c.artifacts, c.err = t.Files.PackArtifacts(c.storing, from, t.Disks, c.job.Secrets)
	} else {
		c.err = context.Cause(c.storing)
	}
	if !c.isRescue {
		// Keep the offer now, since saving caches and the health command take their time.
		c.keepOffer(t.Files, verdict.Facts{Job: c.job, Flaws: t.Facts.Flaws, Build: verdict.End{Outcome: c.exit.Load()}})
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
	_ = c.log.writeLine(verdict.OneLine(mask.String(line, c.job.Secrets...)))
}

// Write implements io.Writer for whole lines.
func (c *collection) Write(line []byte) (int, error) {
	c.writeLine(string(line))
	return len(line), nil
}

// storeArtifacts uploads the artifacts, and says in the log which ones are missing.
func (c *collection) storeArtifacts() {
	switch {
	case c.artifacts != nil:
		for _, note := range shortenNotes(slices.Concat(c.artifacts.Notes, c.artifacts.LeftOutNotes), maxLoggedNotes) {
			c.writeLine(logtext.Artifacts + note)
		}
		if c.artifacts.SecretNote != "" {
			c.writeLine(logtext.Artifacts + c.artifacts.SecretNote)
		}
		c.err = c.artifacts.Upload(c.storing, c)
		c.isStored = c.err == nil
		if c.artifacts.Bundle != "" || (c.isStored && c.hasOffer) {
			c.bundle = new(c.artifacts.Bundle)
		}
		c.err = cmp.Or(c.err, c.artifacts.Refusal)
	case c.err == nil && c.storing.Err() == nil:
		c.writeLine(logtext.NoArtifacts + ": the build has left no files to take them from")
	}
	if c.err != nil && !c.job.StoresFiles && c.job.IsAtMostOnce { // the outcome does not say so
		c.writeLine(logtext.Artifacts + "the command's changes were not stored: " + c.err.Error())
	}
}

func shortenNotes(notes []string, limit int) []string {
	if len(notes) <= limit {
		return notes
	}
	return append(notes[:limit:limit], fmt.Sprintf("and %d more", len(notes)-limit))
}
