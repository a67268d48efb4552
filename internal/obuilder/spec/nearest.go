package spec

import (
	"strings"
	"unicode/utf8"
)

// maxDistance is how many letters a typing mistake may change.
const maxDistance = 3

// nearestWord returns the known word that is most similar to word, if any is similar.
func nearestWord(word string, known []string) (string, bool) {
	best := maxDistance + 1
	found := ""
	for _, k := range known {
		longest := max(utf8.RuneCountInString(word), utf8.RuneCountInString(k))
		if longest > 100 {
			continue // nobody mistypes such a long word
		}
		if d := editDistance([]rune(strings.ToLower(word)), []rune(strings.ToLower(k))); d < best && d < longest {
			best = d
			found = k
		}
	}
	return found, found != ""
}

// editDistance counts the letters to insert, remove, replace or swap to turn a into b.
func editDistance(a, b []rune) int {
	before := make([]int, len(b)+1)
	last := make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := range a {
		now := make([]int, len(b)+1)
		now[0] = i + 1
		for j := range b {
			change := 1
			if a[i] == b[j] {
				change = 0
			}
			now[j+1] = min(last[j]+change, last[j+1]+1, now[j]+1)
			hasPrevious := i > 0 && j > 0
			isTransposition := hasPrevious && a[i] == b[j-1] && a[i-1] == b[j]
			if isTransposition {
				now[j+1] = min(now[j+1], before[j-1]+1)
			}
		}
		before = last
		last = now
	}
	return last[len(b)]
}
