package bundle

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/weirbuild/weir/internal/tree"
)

// maxAlternatives limits the number of alternatives that a pattern's braces expand to, because
// matching tries each of them.
const maxAlternatives = 1024

// pattern is one parsed pattern; CheckPattern describes the syntax.
type pattern struct {
	text     string   // the pattern as the user wrote it
	glob     string   // cleaned, and without the ! of an exclusion
	parts    []string // glob, split at its slashes
	namesGit bool     // it spells out .git
	matched  bool     // it has selected or excluded something so far
}

// CheckPattern returns an error unless text is a valid pattern. Patterns are relative paths with
// slashes, and may contain *, ?, [a-z], {a,b}, and ** for any number of directories. A pattern
// that matches a directory also matches everything in it. One that begins with ! excludes what
// it matches, wherever it stands in a list.
func CheckPattern(text string) error {
	glob := strings.TrimPrefix(text, "!")
	switch {
	case glob == "":
		return fmt.Errorf("pattern %q is empty: name a file or directory", text)
	case len(glob) > maxNameBytes:
		return fmt.Errorf("pattern %.40q... is longer than %d bytes", text, maxNameBytes)
	case glob[0] == '/':
		return fmt.Errorf("pattern %q is an absolute path: use a relative one", text)
	case hasComponent(glob, ".."):
		return fmt.Errorf(`pattern %q contains "..": patterns cannot leave their directory`, text)
	case strings.Contains(glob, "\x00") || !doublestar.ValidatePattern(path.Clean(glob)):
		return fmt.Errorf("pattern %q is not valid: check its brackets, braces and backslashes", text)
	}
	alternatives := 1
	for _, group := range strings.Split(glob, "{")[1:] {
		alternatives *= strings.Count(group, ",") + 1
		if alternatives > maxAlternatives {
			return fmt.Errorf("pattern %q has too many alternatives: split it into several patterns", text)
		}
	}
	return nil
}

// AdviseDepth returns a hint, to be appended to a message, on how to make an exclusion apply at any
// depth. It returns "" if the exclusion contains a slash.
func AdviseDepth(exclusion string) string {
	if strings.Contains(exclusion, "/") {
		return ""
	}
	return fmt.Sprintf("; to leave out such files at any depth, write %q", "!**/"+strings.TrimPrefix(exclusion, "!"))
}

// matches reports whether p matches name or one of its parent directories. A pattern also matches
// its own literal text, so that "app/[id].js" needs no escapes.
func (p *pattern) matches(name string) bool {
	if p.glob == "." || tree.IsWithin(name, p.glob) {
		return true
	}
	for ; name != ""; name, _ = splitName(name) {
		if doublestar.MatchUnvalidated(p.glob, name) {
			return true
		}
	}
	return false
}

// canMatchBelow reports whether p might match something in dir.
func (p *pattern) canMatchBelow(dir string) bool {
	parts := p.parts
	for name := range strings.SplitSeq(dir, "/") {
		if len(parts) == 0 {
			return false
		}
		// A part is not valid on its own if a slash stood between braces or brackets.
		if strings.Contains(parts[0], "**") || !doublestar.ValidatePattern(parts[0]) {
			return true
		}
		if parts[0] != name && !doublestar.MatchUnvalidated(parts[0], name) {
			return false
		}
		parts = parts[1:]
	}
	return len(parts) > 0
}

// patternSet decides which names a list of patterns selects.
type patternSet struct {
	include, exclude []*pattern
	hideGit          bool     // .git is matched only by patterns that spell it out
	hiddenGits       []string // the .git paths that hideGit has left out
}

func parsePatterns(texts []string) (*patternSet, error) {
	set := &patternSet{}
	for _, text := range texts {
		if err := CheckPattern(text); err != nil {
			return nil, err
		}
		glob, excludes := strings.CutPrefix(text, "!")
		glob = path.Clean(glob)
		words := strings.FieldsFunc(glob, func(r rune) bool { return strings.ContainsRune("/{,}", r) })
		p := &pattern{text: text, glob: glob, parts: strings.Split(glob, "/"), namesGit: slices.Contains(words, ".git")}
		if excludes {
			set.exclude = append(set.exclude, p)
		} else {
			set.include = append(set.include, p)
		}
	}
	return set, nil
}

// classify says whether name is selected, and whether to search in it if it is a directory.
func (s *patternSet) classify(name string) (selected, search bool) {
	if s.isExcluded(name) {
		return false, false
	}
	hidden := s.hideGit && hasComponent(name, ".git")
	for _, p := range s.include {
		switch {
		// Skip a pattern that may not see .git, or whose match would tell nothing new.
		case hidden && !p.namesGit, selected && p.matched:
		case p.matches(name):
			p.matched = true
			selected = true
			search = true
		case !search:
			search = p.canMatchBelow(name)
		}
	}
	isSkippedGitDir := hidden && !search && path.Base(name) == ".git"
	if isSkippedGitDir && slices.ContainsFunc(s.include, func(p *pattern) bool { return p.matches(name) }) {
		s.hiddenGits = append(s.hiddenGits, name)
	}
	return selected, search
}

// isExcluded reports whether an exclusion matches name. The exclusion is marked as used only if an
// including pattern could have selected name or something below it.
func (s *patternSet) isExcluded(name string) (isExcluded bool) {
	for _, p := range s.exclude {
		if p.matches(name) {
			isExcluded = true
			p.matched = p.matched || slices.ContainsFunc(s.include, func(in *pattern) bool { return in.matches(name) || in.canMatchBelow(name) })
		}
	}
	return isExcluded
}

// listUnmatched returns the patterns that have had no effect.
func listUnmatched(patterns []*pattern) []string {
	var texts []string
	for _, p := range patterns {
		if !p.matched {
			texts = append(texts, p.text)
		}
	}
	return texts
}

// Filter returns the entries that Unpack would write for these patterns, with the directories
// above them, and the patterns that match nothing.
func Filter(entries []Entry, patterns []string) (selected []Entry, unmatched []string, err error) {
	marks, set, err := markEntries(entries, patterns)
	if err != nil {
		return nil, nil, err
	}
	for i, marked := range marks {
		if marked {
			selected = append(selected, entries[i])
		}
	}
	return selected, listUnmatched(set.include), nil
}

// MatchEntries returns the entries that Match may have selected with these patterns: those that match, and the
// directories in which something could.
func MatchEntries(entries []Entry, patterns []string) (matched []Entry, err error) {
	set, err := parsePatterns(patterns)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if isSelected, isSearched := set.classify(e.Name); isSelected || (isSearched && e.Type == Dir) {
			matched = append(matched, e)
		}
	}
	return matched, nil
}

// Selects reports whether the patterns of a job's artifacts select a name. Invalid patterns select nothing.
func Selects(patterns []string, name string) bool {
	set, err := parsePatterns(patterns)
	return err == nil && set.selects(name)
}

func (s *patternSet) selects(name string) bool {
	isSelected, _ := s.classify(name)
	return isSelected
}

// markEntries returns for each entry whether the patterns select it or something below it. Without an including
// pattern, everything that is not excluded is selected.
func markEntries(entries []Entry, patterns []string) (marks []bool, set *patternSet, err error) {
	set, err = parsePatterns(patterns)
	if err != nil {
		return nil, nil, err
	}
	if len(set.include) == 0 {
		set.include = []*pattern{{glob: ".", matched: true}}
	}
	return markWithParents(entries, func(name string) bool {
		selected, _ := set.classify(name)
		return selected
	}), set, nil
}

// markWithParents marks the selected entries and the directories above them. A directory comes right before its
// content, so one pass from the end finds them all.
func markWithParents(entries []Entry, isSelected func(name string) bool) []bool {
	marks := make([]bool, len(entries))
	var next string // the name of the next marked entry after entry i
	for i := len(entries) - 1; i >= 0; i-- {
		name := entries[i].Name
		if isSelected(name) || tree.IsWithin(next, name) {
			marks[i] = true
			next = name
		}
	}
	return marks
}
