// Package typo measures how far a mistyped word is from a known one.
package typo

// CountEdits returns how many letters must be added, removed, replaced or swapped to turn one word into the other.
func CountEdits(typed, known string) int {
	a := []rune(typed)
	b := []rune(known)
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			case endsSwapped(a[:i], b[:j]):
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-2][j-2])
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
			}
		}
	}
	return d[len(a)][len(b)]
}

// endsSwapped reports whether a and b end with the same two letters in opposite order.
func endsSwapped(a, b []rune) bool {
	i, j := len(a), len(b)
	if i < 2 || j < 2 {
		return false
	}
	return a[i-1] == b[j-2] && a[i-2] == b[j-1]
}
