// Package githash recognises the hashes of commits among other text.
package githash

import (
	"slices"
	"strings"
)

// ShortDigits is the length of the shortest abbreviation that git chooses by itself.
const ShortDigits = 7

// IsFull reports whether text is a whole hash. Zeros are none: they stand for a missing commit.
func IsFull(text string) bool {
	isHex := strings.Trim(text, "0123456789abcdef") == ""
	return (len(text) == 40 || len(text) == 64) && isHex && strings.Trim(text, "0") != ""
}

// IsAmong reports whether text is a whole hash among values, or an abbreviation of one.
func IsAmong(text string, values []string) bool {
	return len(text) >= ShortDigits && slices.ContainsFunc(values, func(v string) bool { return IsFull(v) && strings.HasPrefix(v, text) })
}
