package spec

import (
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/obuilder/sexp"
)

// Dockerfile translates the spec into a Dockerfile. With buildKit, RUN instructions mount their
// caches and secrets.
//
// Some things are lost, because a Dockerfile cannot express them: what a copy excludes, and
// networks. Docker also follows links that a copy names, and keeps the modes of files. If a spec
// names no shell, OBuilder uses bash, but Docker uses the image's shell.
func (s *Spec) Dockerfile(buildKit bool) (string, error) {
	d := &dockerfile{buildKit: buildKit, used: map[string]bool{}}
	if err := d.writeStage(s, "", nil); err != nil {
		return "", err
	}
	return d.out.String(), nil
}

// dockerfile is a Dockerfile that is being written.
type dockerfile struct {
	out      strings.Builder
	buildKit bool
	used     map[string]bool // names of all stages
}

func (d *dockerfile) writeLine(format string, args ...any) {
	fmt.Fprintf(&d.out, format+"\n", args...)
}

// writeStage writes a spec's nested builds, then the spec. stages maps build names to stage names,
// which must be unique in a Dockerfile.
func (d *dockerfile) writeStage(s *Spec, name string, stages map[string]string) error {
	inner := map[string]string{}
	maps.Copy(inner, stages)
	for _, b := range s.Builds {
		stage := d.uniqueStageName(b.Name)
		if err := d.writeStage(b.Spec, stage, inner); err != nil {
			return err
		}
		inner[b.Name] = stage
		d.writeLine("")
	}
	if name != "" {
		name = " as " + name
	}
	d.writeLine("FROM %s%s", s.From, name)
	c := &stage{dockerfile: d, stages: inner, shell: []string{"/usr/bin/env", "bash", "-c"}}
	for _, step := range s.Steps {
		if err := c.writeStep(step); err != nil {
			return err
		}
	}
	return nil
}

// uniqueStageName returns a unique stage name for a build.
func (d *dockerfile) uniqueStageName(build string) string {
	base := strings.Map(func(r rune) rune {
		isLetter := r >= 'a' && r <= 'z'
		isDigit := r >= '0' && r <= '9'
		if isLetter || isDigit || strings.ContainsRune("-_.", r) {
			return r
		}
		return '-'
	}, strings.ToLower(build))
	if base[0] < 'a' || base[0] > 'z' {
		base = "stage-" + base
	}
	name := base
	for i := 2; d.used[name]; i++ {
		name = base + "-" + strconv.Itoa(i)
	}
	d.used[name] = true
	return name
}

// stage holds the state of the Dockerfile build stage that is being written.
type stage struct {
	*dockerfile
	stages map[string]string
	user   User
	shell  []string
}

func (c *stage) writeStep(s Step) error {
	switch op := s.Op.(type) {
	case Comment:
		for text := range strings.SplitSeq(op.Text, "\n") {
			c.writeLine("%s", strings.TrimRight("# "+text, " \r"))
		}
	case Workdir:
		if strings.ContainsAny(op.Dir, "\n\r") {
			return inexpressibleError(s, "a directory with a line break")
		}
		c.writeLine("WORKDIR %s", escapeWord(op.Dir))
	case Shell:
		c.shell = op.Args
		c.writeLine("SHELL %s", jsonArray(op.Args))
	case Env:
		if strings.ContainsAny(op.Value, "\n\r") || strings.ContainsAny(op.Name, " \t\n\r\"'\\$") {
			return inexpressibleError(s, "this variable")
		}
		c.writeLine(`ENV %s="%s"`, op.Name, escapeQuoted(op.Value))
	case User:
		c.user = op
		c.writeLine("USER %d:%d", op.UID, op.GID)
	case Run:
		return c.writeRun(s, op)
	case Copy:
		c.writeCopy(op)
	}
	return nil
}

func inexpressibleError(s Step, what string) error {
	return sexp.Errorf(s.at.start, "a Dockerfile cannot express %s: change it, or build this spec as it is", what)
}

// escapeQuoted escapes text in double quotes, so that Docker does not expand it.
func escapeQuoted(text string) string {
	return strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`).Replace(text)
}

// escapeWord escapes text that is written without quotes, so that Docker does not expand it.
func escapeWord(text string) string { return strings.ReplaceAll(escapeQuoted(text), "'", `\'`) }

// jsonArray returns words in JSON form.
func jsonArray(words []string) string {
	var quoted []string
	for _, w := range words {
		var b strings.Builder
		e := json.NewEncoder(&b)
		e.SetEscapeHTML(false)
		_ = e.Encode(w) // strings always encode
		quoted = append(quoted, strings.TrimSuffix(b.String(), "\n"))
	}
	return "[ " + strings.Join(quoted, ", ") + " ]"
}
