package treesync

import (
	"fmt"
	"path"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// A worker chooses the names of the artifacts, and they are often unpacked into a checkout whose scripts the user or
// a CI runner then runs. So a command writes only the files that its own patterns select.

// selectAsked returns the names of the stored artifacts that the patterns of --artifact ask for. It fails if there is
// any other file or link outside layers.ChangesDir.
func selectAsked(patterns []string, entries []bundle.Entry) (isAsked map[string]bool, err error) {
	isAsked = map[string]bool{}
	for _, group := range splitPatterns(patterns) {
		matched, err := bundle.MatchEntries(entries, group)
		if err != nil {
			return nil, err
		}
		for _, entry := range matched {
			isAsked[entry.Name] = true
		}
	}
	for _, entry := range entries {
		if !isAsked[entry.Name] && entry.Type != bundle.Dir && !tree.IsWithin(entry.Name, layers.ChangesDir) {
			return nil, fmt.Errorf("its worker has stored %q, which no --artifact selects; tell the cluster's operator", entry.Name)
		}
	}
	return isAsked, nil
}

// splitPatterns returns the relative and the absolute patterns, both as patterns of stored names. They may begin in
// different directories, and only the worker knows which. So an exclusion counts only for the patterns of its own kind,
// unless it applies at any depth.
func splitPatterns(patterns []string) [2][]string {
	var relative, absolute []string
	for _, text := range patterns {
		stored := kinds.RelativePattern(text)
		glob, excludes := strings.CutPrefix(stored, "!")
		isForBoth := excludes && strings.HasPrefix(path.Clean(glob), "**")
		if stored == text || isForBoth {
			relative = append(relative, stored)
		}
		if stored != text || isForBoth {
			absolute = append(absolute, stored)
		}
	}
	return [2][]string{relative, absolute}
}
