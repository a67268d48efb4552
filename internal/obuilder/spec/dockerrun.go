package spec

import (
	"fmt"
	"slices"
	"strings"
)

func (c *stage) writeRun(s Step, op Run) error {
	var flags string
	if c.buildKit {
		for _, m := range op.Secrets {
			if !fitsInFlag(m) {
				return inexpressibleError(s, "the secret "+m.ID)
			}
			flags += c.mountFlag("secret", m)
		}
		for _, m := range op.Caches {
			if !fitsInFlag(m) {
				return inexpressibleError(s, "the cache "+m.ID)
			}
			flags += c.mountFlag("cache", m)
		}
	}
	if lines := strings.Split(op.Command, "\n"); canJoinLines(lines) {
		for i := range lines {
			lines[i] = strings.TrimSpace(lines[i])
		}
		c.writeLine("RUN %s%s", flags, strings.Join(lines, " \\\n    "))
		return nil
	}
	c.writeLine("RUN %s%s", flags, jsonArray(append(c.shell[:len(c.shell):len(c.shell)], op.Command)))
	return nil
}

func (c *stage) mountFlag(kind string, m Mount) string {
	text := fmt.Sprintf("--mount=type=%s,id=%s,target=%s,uid=%d", kind, m.ID, m.Target, c.user.UID)
	for _, o := range m.Options {
		text += "," + o.Name + "=" + o.Value
	}
	return text + " "
}

// fitsInFlag reports whether a mount can be written as a --mount flag, which cannot contain blanks,
// quotes or separators.
func fitsInFlag(m Mount) bool {
	words := []string{m.ID, m.Target}
	for _, o := range m.Options {
		words = append(words, o.Name, o.Value)
	}
	return !slices.ContainsFunc(words, func(w string) bool { return strings.ContainsAny(w, " \t\n\r,\"'\\$=") })
}

// canJoinLines reports whether Docker can join a command's lines without changing its meaning.
// Otherwise, the command is written in JSON form.
func canJoinLines(lines []string) bool {
	for i, line := range lines {
		line = strings.TrimSpace(line)
		last := i == len(lines)-1
		hasOpenQuote := strings.Count(line, `"`)%2 != 0 || strings.Count(line, "'")%2 != 0
		switch {
		case line == "" || strings.HasPrefix(line, "#") || strings.HasSuffix(line, `\`):
			return false
		case i == 0 && (strings.HasPrefix(line, "--") || strings.HasPrefix(line, "[")):
			return false // Docker would read a flag or an array
		case strings.Contains(line, "<<"):
			return false // BuildKit would read a here document
		case !last && (!continuesOnNextLine(line) || hasOpenQuote):
			return false
		}
	}
	return true
}

// continuesOnNextLine reports whether line ends with a shell operator, so that joining it with the
// next line keeps its meaning.
func continuesOnNextLine(line string) bool {
	if strings.Contains(line, "#") {
		return false // a shell comment would swallow the joined line
	}
	return strings.HasSuffix(line, "&&") || strings.HasSuffix(line, "|") ||
		(strings.HasSuffix(line, ";") && !strings.HasSuffix(line, ";;"))
}
