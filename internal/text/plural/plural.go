// Package plural writes a number with the right form of its noun.
package plural

import "fmt"

// Count returns a number with its noun: 1 job, 12 jobs.
func Count[N ~int | ~uint32](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
