// Package kindname translates between the names that kinds of job have in messages and in the protocol.
// They differ for container jobs, which flags, JSON and metrics have called "sandbox" since the first release.
package kindname

import "slices"

const inProtocol, inMessages = "sandbox", "container"

// Format returns the name that messages use for a kind.
func Format(kind string) string {
	if kind == inProtocol {
		return inMessages
	}
	return kind
}

// FormatAll returns the names that messages use for some kinds, sorted.
func FormatAll(kinds []string) []string {
	names := make([]string, len(kinds))
	for i, kind := range kinds {
		names[i] = Format(kind)
	}
	slices.Sort(names)
	return names
}

// Parse returns the kind that a user means by either of its names.
func Parse(name string) string {
	if name == inMessages {
		return inProtocol
	}
	return name
}
