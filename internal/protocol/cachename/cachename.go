// Package cachename selects caches by name, in the same way on nodes and on workers.
//
// A cache's name consists of a platform, a kind of job, a path, and words that distinguish it from
// other caches at the same path, as in "linux/amd64 host ./build of example.org/app at
// /var/lib/weir/job/checkout".
package cachename

import (
	"slices"
	"strings"
)

// Matches reports whether the argument text of "weir cache clear" selects the cache with this name.
// An empty text selects all caches. Any other text selects the caches that have it as their path,
// or as the beginning of their name. The replicated state uses Matches, so its results must never
// change.
func Matches(name, text string) bool {
	if text == "" || beginsCacheName(name, text) {
		return true
	}
	fields := strings.SplitN(name, " ", 3)
	fromPath := fields[len(fields)-1]
	text = strings.TrimPrefix(strings.TrimSuffix(text, "/"), "./")
	inHome, isInHome := strings.CutPrefix(text, "~/")
	if beginsCacheName(fromPath, text) || beginsCacheName(fromPath, "./"+text) {
		return true
	}
	return isInHome && beginsCacheName(fromPath, "/root/"+inHome)
}

func beginsCacheName(name, beginning string) bool {
	rest, hasPrefix := strings.CutPrefix(name, beginning)
	return hasPrefix && (rest == "" || slices.ContainsFunc([]string{" of ", " at ", " in ", " key ", " for ", " #"}, func(word string) bool {
		return strings.HasPrefix(rest, word)
	}))
}
