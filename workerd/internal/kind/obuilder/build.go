//go:build linux

package obuilder

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"strings"

	"github.com/weirbuild/weir/proto/obuilder/sexp"
	"github.com/weirbuild/weir/proto/obuilder/spec"
)

// build runs one request.
type build struct {
	*Engine
	Request
	out    *buildLog
	pinned []string

	fingerprints map[string]string // of the sources of copies from a lazy context, by selectionID
}

// buildState is the state that steps change and later steps see. Each spec has its own.
type buildState struct {
	base    string // the result so far
	image   Image  // the base image
	env     []string
	user    spec.User
	workdir string
	owner   spec.User // of workdir, if it must be made
	shell   []string
	builds  map[string]string // results of nested builds, by name
}

func (b *build) unpinAll() {
	for _, id := range b.pinned {
		b.Engine.unpinResult(id)
	}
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
				return withPosition(step.Place(), Failed("the secret %q has no value: give one with --secret %s:FILE", m.ID, m.ID))
			}
		}
	}
	return nil
}

// withPosition adds the position in the spec to a failure.
func withPosition(place sexp.Pos, err error) error {
	var f *Failure
	if !errors.As(err, &f) {
		return err
	}
	located := *f
	located.Text = sexp.Errorf(place, "%s", f.Text).Error()
	return &located
}

// nameCommand adds the beginning of a run step to its failure. Failures of copies already name their files.
func nameCommand(op spec.Op, err error) error {
	f, ok := errors.AsType[*Failure](err)
	run, isRun := op.(spec.Run)
	if !ok || !isRun {
		return err
	}
	const longest = 80
	text := []rune(strings.Join(strings.Fields(spec.Run{Command: run.Command}.String()), " "))
	if len(text) > longest {
		text = append(text[:longest-3], []rune("...")...)
	}
	named := *f
	named.Text = string(text) + ": " + f.Text
	return &named
}

// explainPlatformMismatch adds a note to a command's start failure if its image is for another
// architecture.
func (c *buildState) explainPlatformMismatch(err error) error {
	f, ok := errors.AsType[*Failure](err)
	if !ok || !f.NotStarted || c.image.describeMismatch() == "" {
		return err
	}
	explained := *f
	explained.Text += "; " + c.image.describeMismatch()
	return &explained
}

// buildSpec builds a spec, its nested builds first. builds are the results that it may copy from. If a step
// fails, buildSpec also returns the result of the step before.
func (b *build) buildSpec(ctx context.Context, s *spec.Spec, builds map[string]string) (string, error) {
	c := &buildState{workdir: "/", shell: []string{"/usr/bin/env", "bash", "-c"}, builds: maps.Clone(builds)}
	if c.builds == nil {
		c.builds = map[string]string{}
	}
	for _, nested := range s.Builds {
		if err := b.out.writeNote("(build %q ...)", nested.Name); err != nil {
			return "", err
		}
		id, err := b.buildSpec(ctx, nested.Spec, c.builds)
		if err != nil {
			return "", err
		}
		c.builds[nested.Name] = id
		if err := b.out.writeNote("---> finished %q", nested.Name); err != nil {
			return "", err
		}
	}
	if err := b.useBaseImage(ctx, c, s.From); err != nil {
		return "", withPosition(s.Base(), err)
	}
	for _, step := range s.Steps {
		if err := b.out.writeNote("%s", step); err != nil {
			return "", err
		}
		if err := b.applyOperation(ctx, c, step.Op); err != nil {
			_ = b.collectResult(c) // if the step has left no tree; its own error matters more
			return c.base, withPosition(step.Place(), nameCommand(step.Op, c.explainPlatformMismatch(err)))
		}
	}
	if s == b.Spec {
		return c.base, b.collectResult(c)
	}
	return c.base, nil
}

// applyStep makes or finds a result, and pins it until the build ends.
func (b *build) applyStep(ctx context.Context, c *buildState, s step) error {
	if b.Collect != nil && c.base != "" { // not the base image
		s.inspectFailure = b.collectFrom
	}
	if err := b.Engine.ensureResult(ctx, s, b.out); err != nil {
		return err
	}
	b.pinned = append(b.pinned, s.id)
	c.base = s.id
	return nil
}

// setEnv sets a variable, NAME=VALUE.
func (c *buildState) setEnv(variable string) {
	name, _, _ := strings.Cut(variable, "=")
	for i, v := range c.env {
		if strings.HasPrefix(v, name+"=") {
			c.env[i] = variable
			return
		}
	}
	c.env = append(c.env, variable)
}

func (b *build) applyOperation(ctx context.Context, c *buildState, op spec.Op) error {
	switch op := op.(type) {
	case spec.Workdir:
		c.workdir, c.owner = resolvePath(c.workdir, op.Dir), c.user
	case spec.Shell:
		c.shell = op.Args
	case spec.Env:
		c.setEnv(op.Name + "=" + op.Value)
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

// computeID hashes everything that a result depends on into its id.
func computeID(kind string, of any) string {
	text, err := json.Marshal([]any{kind, 1, of}) // 1: the version of what is hashed
	if err != nil {
		panic(fmt.Sprintf("obuilder: hash %T: %v", of, err)) // cannot happen: inputs are only strings and numbers
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// signSecret returns an HMAC of a secret for use in an id. Ids are printed, and the plain hash of a
// short secret could be guessed.
func (e *Engine) signSecret(value []byte) string {
	h := hmac.New(sha256.New, e.key)
	h.Write(value)
	return hex.EncodeToString(h.Sum(nil))
}
