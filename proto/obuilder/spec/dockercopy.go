package spec

import (
	"fmt"
	"path"
	"strings"
)

// copy writes a line for each source. With several sources on a line, Docker requires a
// directory as the destination, and copies the contents of a directory instead of the
// directory.
func (c *stage) copy(op Copy) {
	var flags string
	if c.user != (User{}) {
		flags += fmt.Sprintf("--chown=%d:%d ", c.user.UID, c.user.GID)
	}
	if op.From != "" {
		flags += "--from=" + c.stages[op.From] + " "
	}
	for _, src := range op.Sources {
		from, to := word(plainPattern.Replace(src)), word(destination(src, op.Dest))
		if bare(from) && bare(to) {
			c.line("COPY %s%s %s", flags, from, to)
		} else {
			c.line("COPY %s%s", flags, array([]string{from, to}))
		}
	}
}

// destination returns the full path of a copied source.
func destination(src, dst string) string {
	name := path.Base(path.Clean("/" + src))
	if name == "/" || !strings.HasSuffix(dst, "/") {
		return dst
	}
	return path.Join(dst, name)
}

// plainPattern escapes a name, so that it matches only itself as a pattern.
var plainPattern = strings.NewReplacer("*", "[*]", "?", "[?]", "[", "[[]", `\`, `[\\]`)

// bare reports whether a word can be written without an array.
func bare(word string) bool {
	return !strings.ContainsAny(word, " \t\n\r\"'\\$[<") && !strings.HasPrefix(word, "--")
}
