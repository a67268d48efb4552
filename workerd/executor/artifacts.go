package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/artifacts"
	"github.com/weirbuild/weir/workerd/internal/jobfault"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/mask"
	"github.com/weirbuild/weir/workerd/internal/outage"
)

// Of the notes about artifacts, the log gets the first maxLoggedNotes and the outcome the first maxOutcomeNotes.
const (
	maxLoggedNotes  = 100
	maxOutcomeNotes = 3
)

// WantsArtifacts reports whether CollectArtifacts does anything.
func (t Task) WantsArtifacts() bool { return t.collect != nil }

// CollectArtifacts packs the job's artifacts. Call it from within Run, at most once, when the build has ended in
// any way and none of its processes is left. The time limit no longer applies then, and the files may be
// removed as soon as it returns.
func (t Task) CollectArtifacts(from jobfiles.Tree) {
	if t.collect != nil {
		t.collect(from)
	}
}

// WithFiles stores the artifacts that next has collected before it returns the outcome.
func WithFiles(next Executor) Executor { return withFiles{next} }

type withFiles struct{ next Executor }

func (e withFiles) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	if len(t.Spec.GetArtifacts()) == 0 && !t.Spec.GetWorkspace().GetWriteBack() {
		return e.next.Run(ctx, t, out)
	}
	if t.Files == nil {
		return nil, errors.New("the job has artifacts, but there is no cluster to store them")
	}
	if err := artifacts.CheckPatterns(t.Spec); err != nil {
		return BlameJob(nil, err)
	}
	c := &collection{log: &lineWriter{to: out, atStart: true}, secrets: t.listMaskedValues(), isRequired: t.Spec.RequireArtifacts}
	storing, release, isRescue := ctx, func() {}, false
	defer func() { release() }()
	t.collect = func(from jobfiles.Tree) {
		if t.Files.HasChanges() {
			storing, release = outlastStop(ctx, t.Kill)
		}
		isRescue = t.Files.IsRescuingChanges()
		if storing.Err() == nil {
			c.artifacts, c.err = t.Files.PackArtifacts(storing, from, t.Disks)
		} else if isRescue {
			c.err = context.Cause(storing)
		}
	}
	defer c.dropArtifacts()
	outcome, err := e.next.Run(ctx, t, c.log)
	if isRescue {
		return c.rescueChanges(storing, ctx, t.Console)
	}
	if err != nil || outcome.GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED || outcome.GetKind() == pb.OutcomeKind_OUTCOME_EVICTED {
		return outcome, err
	}
	outcome, err = c.storeArtifacts(storing, proto.CloneOf(outcome))
	if ctx.Err() != nil && !c.isStored {
		return Ended(ctx)
	}
	return outcome, err
}

// collection is the artifacts of one attempt on their way to the cluster.
type collection struct {
	log        *lineWriter
	secrets    [][]byte            // a job can put them into the names of files
	artifacts  *jobfiles.Artifacts // nil: none were packed
	err        error               // why not
	isStored   bool
	isRequired bool // each pattern must match
}

func (c *collection) dropArtifacts() {
	if c.artifacts != nil {
		c.artifacts.Close()
		c.artifacts = nil
	}
}

func (c *collection) writeLine(line string) {
	_ = c.log.writeLine(oneLine(mask.String(line, c.secrets...))) // the last line reports a broken log
}

// Write implements io.Writer for whole lines.
func (c *collection) Write(line []byte) (int, error) {
	c.writeLine(string(line))
	return len(line), nil
}

// storeArtifacts uploads the artifacts, and adds to the outcome what is missing from them.
func (c *collection) storeArtifacts(ctx context.Context, o *pb.Outcome) (*pb.Outcome, error) {
	var notes []string
	switch {
	case c.artifacts != nil:
		for _, note := range shortenNotes(c.artifacts.Notes, maxLoggedNotes) {
			c.writeLine("Artifacts: " + note)
		}
		if o.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED { // otherwise they would read as the cause of the failure
			notes = shortenNotes(c.artifacts.Notes, maxOutcomeNotes)
		}
		c.err = c.artifacts.Upload(ctx, c)
		c.isStored = c.err == nil
		if c.artifacts.Bundle != "" {
			o.ArtifactsBundle = new(c.artifacts.Bundle)
		}
		c.err = cmp.Or(c.err, c.artifacts.Refusal)
	case c.err == nil && ctx.Err() == nil:
		c.writeLine("No artifacts were stored: the build has left no files to take them from")
	}
	if c.err == nil && c.isRequired && o.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED {
		c.err = c.checkRequired()
	}
	if _, isRefusal := errors.AsType[*jobfault.Failure](c.err); isRefusal {
		notes = []string{c.err.Error()}
		if o.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED {
			o.Kind, o.Message = pb.OutcomeKind_OUTCOME_FAILED, ""
		}
	} else if _, isBroken := errors.AsType[*outage.Error](c.err); isBroken && o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		notes = []string{"the artifacts were not stored: " + c.err.Error()} // running it again would not make it succeed
	} else if c.err != nil {
		return nil, &maskedError{mask.String(c.err.Error(), c.secrets...), c.err}
	}
	if len(notes) > 0 {
		o.Message = oneLine(strings.TrimPrefix(o.Message+"; "+mask.String(strings.Join(notes, "; "), c.secrets...), "; "))
	}
	return o, nil
}

// checkRequired returns the failure of a job with --require-artifacts that lacks some.
func (c *collection) checkRequired() error {
	switch {
	case c.artifacts == nil:
		return jobfault.Failed("--require-artifacts: the build has left no files to take artifacts from")
	case len(c.artifacts.Missing) > 0:
		return jobfault.Failed("--require-artifacts: %s matched nothing that can be kept", owndir.List(c.artifacts.Missing))
	}
	return nil
}

func shortenNotes(notes []string, most int) []string {
	if len(notes) <= most {
		return notes
	}
	return append(notes[:most:most], fmt.Sprintf("and %d more", len(notes)-most))
}
