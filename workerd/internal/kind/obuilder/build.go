//go:build linux

package obuilder

import (
	"context"
	"errors"
	"maps"
	"path"
	"strings"

	"github.com/weirbuild/weir/internal/obuilder/sexp"
	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// build runs one request.
type build struct {
	*engine.Session
	Request

	fingerprints map[string]string // of the sources of copies from a lazy context, by selectionID
	checkout     *Checkout         // of the lazy context, while the build needs it
	copiesLeft   int               // copies from the lazy context that have not ended
	cacheUses    []cacheUse        // of the steps so far, cached or not
}

// buildState is the state that steps change and later steps see. Each spec has its own.
type buildState struct {
	base    string      // the result so far
	image   engine.Base // the base image
	env     engine.Environment
	user    spec.User
	workdir string
	owner   spec.User // owner of workdir, if that directory must be created
	shell   []string
	builds  map[string]string // results of nested builds, by name

	lastCopy commitCopy

	isNested   bool
	laterSteps []spec.Step // those after the current one
}

// checkSecrets fails before anything runs if a secret of the spec has no value.
func (b *build) checkSecrets(s *spec.Spec) error {
	for _, nested := range s.Builds {
		if err := b.checkSecrets(nested.Spec); err != nil {
			return err
		}
	}
	for _, step := range s.Steps {
		run, ok := step.Op.(spec.Run)
		if !ok {
			continue
		}
		for _, m := range run.Secrets {
			if _, ok := b.Secrets[m.ID]; !ok {
				return withPosition(step.Place(), jobfault.Failed("the secret %q has no value: give one with --secret %s:FILE", m.ID, m.ID))
			}
		}
	}
	return nil
}

// withPosition adds the position in the spec to a failure.
func withPosition(place sexp.Pos, err error) error {
	return rewordFailure(err, func(text string) string { return sexp.Errorf(place, "%s", text).Error() })
}

// rewordFailure changes the text of a failure, and keeps the mark of a full disk. It returns other errors as they are.
func rewordFailure(err error, reword func(text string) string) error {
	f, ok := errors.AsType[*jobfault.Failure](err)
	if !ok {
		return err
	}
	reworded := *f
	reworded.Text = reword(f.Text)
	if full, ok := errors.AsType[*diskspace.FullError](err); ok {
		return &diskspace.FullError{Dir: full.Dir, Err: &reworded}
	}
	return &reworded
}

// nameCommand adds the beginning of a run step to its failure. Failures of copies already name their files.
func nameCommand(op spec.Op, err error) error {
	run, isRun := op.(spec.Run)
	if err == nil || !isRun {
		return err
	}
	const longest = 80
	text := []rune(strings.Join(strings.Fields(spec.Run{Command: run.Command}.String()), " "))
	if len(text) > longest {
		text = append(text[:longest-3], []rune("...")...)
	}
	return rewordFailure(err, func(failure string) string { return string(text) + ": " + failure })
}

// buildSpec builds a spec, its nested builds first. builds are the results that it may copy from. If a step
// fails, buildSpec also returns the result of the step before.
func (b *build) buildSpec(ctx context.Context, s *spec.Spec, builds map[string]string) (string, error) {
	c := &buildState{workdir: "/", shell: []string{"/usr/bin/env", "bash", "-c"}, builds: maps.Clone(builds)}
	c.isNested = s != b.Spec
	if c.builds == nil {
		c.builds = map[string]string{}
	}
	for _, nested := range s.Builds {
		if err := b.Log.WriteNote("(build %q ...)", nested.Name); err != nil {
			return "", err
		}
		id, err := b.buildSpec(ctx, nested.Spec, c.builds)
		if err != nil {
			return "", err
		}
		c.builds[nested.Name] = id
		if err := b.Log.WriteNote("---> finished %q", nested.Name); err != nil {
			return "", err
		}
	}
	if err := b.useBaseImage(ctx, c, s.From); err != nil {
		return "", withPosition(s.Base(), err)
	}
	for i, step := range s.Steps {
		c.laterSteps = s.Steps[i+1:]
		if err := b.Log.WriteNote("%s", step); err != nil {
			return "", err
		}
		if err := b.applyOperation(ctx, c, step.Op); err != nil {
			// Collect artifacts from the previous result if the step left no tree. The step's own
			// error matters more than one from this.
			_ = b.collectResult(c)
			return c.base, withPosition(step.Place(), nameCommand(step.Op, c.image.ExplainMismatch(err)))
		}
	}
	if c.isNested {
		return c.base, nil
	}
	if b.OnSuccess != nil {
		b.OnSuccess(c.base)
	}
	return c.base, b.collectResult(c)
}

// useBaseImage starts a spec from an image and its environment.
func (b *build) useBaseImage(ctx context.Context, c *buildState, image string) (err error) {
	if c.image, err = b.UseImage(ctx, engine.ImageRequest{Ref: image, Logins: b.Logins, Options: b.Options}); err != nil {
		return err
	}
	c.base = c.image.ID
	c.env = c.env.With(c.image.Env...)
	if b.OnBaseImage != nil {
		b.OnBaseImage(c.image.Name)
	}
	return nil
}

// advanceBy makes or finds a step's result, and makes it the base of the next step.
func (b *build) advanceBy(ctx context.Context, c *buildState, s engine.Step) error {
	if b.Collect != nil {
		s.InspectFailure = b.collectFrom
	}
	if err := b.ApplyStep(ctx, s); err != nil {
		return err
	}
	c.base = s.ID
	return nil
}

func (b *build) applyOperation(ctx context.Context, c *buildState, op spec.Op) error {
	switch op := op.(type) {
	case spec.Workdir:
		c.workdir = resolvePath(c.workdir, op.Dir)
		c.owner = c.user
	case spec.Shell:
		c.shell = op.Args
	case spec.Env:
		c.env = c.env.With(op.Name + "=" + op.Value)
	case spec.User:
		c.user = op
	case spec.Run:
		return b.applyRun(ctx, c, op)
	case spec.Copy:
		return b.applyCopy(ctx, c, op)
	}
	return nil
}

// resolvePath resolves a path from a directory. It keeps a final slash.
func resolvePath(dir, name string) string {
	joined := path.Clean(name)
	if !path.IsAbs(name) {
		joined = path.Join(dir, name)
	}
	if strings.HasSuffix(name, "/") && joined != "/" {
		joined += "/"
	}
	return joined
}
