package tree

import (
	"bytes"
	"path"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// IgnoreRules are the patterns of one .gitignore, see gitignore(5).
type IgnoreRules struct {
	prefix      string // path prefix of the names in the directory of this .gitignore
	patterns    []ignorePattern
	outer       *IgnoreRules
	IgnoresCase bool
}

type ignorePattern struct {
	glob       string
	isNegated  bool
	isAnchored bool // otherwise it matches the last component of a name
	isForDirs  bool
}

// toDoublestar rewrites the gitignore syntax that the doublestar package would interpret
// differently.
var toDoublestar = strings.NewReplacer(`\\`, `\\`, `\{`, `\{`, `\}`, `\}`, "{", `\{`, "}", `\}`,
	"[:digit:]", "0-9", "[:alpha:]", "a-zA-Z", "[:alnum:]", "a-zA-Z0-9", "[:lower:]", "a-z", "[:upper:]", "A-Z", "[:xdigit:]", "0-9a-fA-F",
	"[:blank:]", " \t", "[:space:]", " \t\r\n")

// ParseIgnoreRules parses the .gitignore of the directory whose names start with prefix. outer
// holds the rules of the directories above, and may be nil.
func ParseIgnoreRules(text []byte, prefix string, outer *IgnoreRules) *IgnoreRules {
	rules := &IgnoreRules{prefix: prefix, outer: outer, IgnoresCase: outer != nil && outer.IgnoresCase}
	if rules.IgnoresCase {
		text = bytes.ToLower(text)
	}
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		line = strings.TrimRight(line, "\r\n")
		glob := strings.TrimRight(line, " ")
		if glob == "" || glob[0] == '#' {
			continue
		}
		if strings.HasSuffix(glob, `\`) && len(glob) < len(line) {
			glob += " "
		}
		var p ignorePattern
		glob, p.isNegated = strings.CutPrefix(glob, "!")
		glob, p.isForDirs = strings.CutSuffix(glob, "/")
		p.isAnchored = strings.Contains(glob, "/")
		if strings.HasSuffix(glob, "/**") {
			glob += "/*" // not the directory itself
		}
		p.glob = toDoublestar.Replace(strings.TrimPrefix(glob, "/"))
		if doublestar.ValidatePattern(p.glob) {
			rules.patterns = append(rules.patterns, p)
		}
	}
	return rules
}

// IsIgnored reports whether git ignores an untracked name, by itself or with a directory above it. r may be nil.
func (r *IgnoreRules) IsIgnored(name string, isDir bool) bool {
	for ; name != "."; name, isDir = path.Dir(name), true {
		if r.IsExcluded(name, isDir) {
			return true
		}
	}
	return false
}

// IsExcluded reports whether a name itself is ignored. The last pattern of the innermost file decides.
func (r *IgnoreRules) IsExcluded(name string, isDir bool) bool {
	for ; r != nil; r = r.outer {
		below, isBelow := strings.CutPrefix(name, r.prefix)
		if !isBelow {
			continue
		}
		if r.IgnoresCase {
			below = strings.ToLower(below)
		}
		for _, p := range slices.Backward(r.patterns) {
			subject := below
			if !p.isAnchored {
				subject = path.Base(below)
			}
			if (isDir || !p.isForDirs) && doublestar.MatchUnvalidated(p.glob, subject) {
				return !p.isNegated
			}
		}
	}
	return false
}
