package auth

import (
	"iter"
	"maps"
	"slices"
)

// Kinds returns every kind that a rule may name, in the order of the table.
func Kinds() []Kind { return []Kind{Admin, Operator, Worker, Submit, Read, Backup, Node} }

// Table returns every method with the kinds that may call it, sorted by name.
func Table() iter.Seq2[string, Kind] {
	return func(yield func(string, Kind) bool) {
		for _, method := range slices.Sorted(maps.Keys(methodRules)) {
			if !yield(method, methodRules[method].may) {
				return
			}
		}
	}
}
