// Package cachename selects caches by name, in the same way on nodes and on workers.
//
// A cache's name is a system, a kind of job, a path, and words that set it apart from others at the
// same path, as in "linux/amd64 host ./build of example.org/app at /var/lib/weir/job/checkout".
package cachename

import (
	"slices"
	"strings"
)

// Matches reports whether a cache is among those that "weir cache clear" means by a text: all
// for "", and otherwise those with that path, or whose name begins with it. The replicated state uses it,
// so its answers never change.
func Matches(name, text string) bool {
	if text == "" || beginsCacheName(name, text) {
		return true
	}
	fields := strings.SplitN(name, " ", 3)
	fromPath := fields[len(fields)-1]
	text = strings.TrimPrefix(strings.TrimSuffix(text, "/"), "./")
	inHome, isInHome := strings.CutPrefix(text, "~/")
	return beginsCacheName(fromPath, text) || beginsCacheName(fromPath, "./"+text) || (isInHome && beginsCacheName(fromPath, "/root/"+inHome))
}

func beginsCacheName(name, beginning string) bool {
	rest, hasPrefix := strings.CutPrefix(name, beginning)
	return hasPrefix && (rest == "" || slices.ContainsFunc([]string{" of ", " at ", " in ", " key ", " for ", " #"}, func(word string) bool {
		return strings.HasPrefix(rest, word)
	}))
}
