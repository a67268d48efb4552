package spec

import (
	"fmt"
	"path"
	"strings"
)

// writeCopy writes a line for each source. With several sources on a line, Docker requires a
// directory as the destination, and copies the contents of a directory instead of the
// directory.
func (c *stage) writeCopy(op Copy) {
	var flags string
	if c.user != (User{}) {
		flags += fmt.Sprintf("--chown=%d:%d ", c.user.UID, c.user.GID)
	}
	if op.From != "" {
		flags += "--from=" + c.stages[op.From] + " "
	}
	for _, src := range op.Sources {
		from, to := escapeWord(globEscaper.Replace(src)), escapeWord(copyDestination(src, op.Dest))
		if isBareWord(from) && isBareWord(to) {
			c.writeLine("COPY %s%s %s", flags, from, to)
		} else {
			c.writeLine("COPY %s%s", flags, jsonArray([]string{from, to}))
		}
	}
}

// copyDestination returns the full path of a copied source.
func copyDestination(src, dst string) string {
	name := path.Base(path.Clean("/" + src))
	if name == "/" || !strings.HasSuffix(dst, "/") {
		return dst
	}
	return path.Join(dst, name)
}

// globEscaper escapes a name, so that it matches only itself as a pattern.
var globEscaper = strings.NewReplacer("*", "[*]", "?", "[?]", "[", "[[]", `\`, `[\\]`)

// isBareWord reports whether a word can appear in a COPY line without the JSON array form.
func isBareWord(word string) bool {
	return !strings.ContainsAny(word, " \t\n\r\"'\\$[<") && !strings.HasPrefix(word, "--")
}
