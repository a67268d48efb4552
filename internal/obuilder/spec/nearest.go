package spec

import (
	"strings"
	"unicode/utf8"

	"github.com/weirbuild/weir/internal/text/typo"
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
		if d := typo.CountEdits(strings.ToLower(word), strings.ToLower(k)); d < best && d < longest {
			best = d
			found = k
		}
	}
	return found, found != ""
}
