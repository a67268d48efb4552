// Package client is the Go client of a weir cluster.
//
// It uses every address in a capability, and follows jobs and logs through changes of leader
// without losing or repeating a byte. It repeats a submit only with the same request key, so a
// retry never creates a second job. If it cannot know the outcome of a call, it returns an error
// that says so. It stores nothing on disk and prints nothing.
package client
