// Package proclist tells which processes a job had when it was stopped.
//
// Code that is about to stop a job's processes calls ReportProcesses. That calls the observer, if
// one was put into the job's context with WithObserver. Names and arguments come from the job: they
// may contain secrets and control characters.
package proclist

import (
	"context"
	"slices"
)

// Process is one running process.
type Process struct {
	PID     int    // as the job sees it
	Depth   int    // how many of its ancestors are in the list
	State   string // a letter, as ps shows it; may be empty
	Name    string // of its program
	Command string // its arguments, joined by spaces; may be cut off or empty
}

// Observer is called when a job's processes are about to be stopped. They are not stopped until it
// returns. list may take long: a process can delay the reading of its arguments until it is killed.
type Observer func(list func() []Process)

type observerKey struct{}

// WithObserver returns a context in which ReportProcesses calls observe.
func WithObserver(ctx context.Context, observe Observer) context.Context {
	return context.WithValue(ctx, observerKey{}, observe)
}

// ReportProcesses calls the context's observer, if it has one.
func ReportProcesses(ctx context.Context, list func() []Process) {
	if observe, ok := ctx.Value(observerKey{}).(Observer); ok {
		observe(list)
	}
}

// Entry is a process with the numbers that place it in a tree.
type Entry struct {
	Process
	ID, Parent int
}

// ArrangeAsTree returns the processes as a tree, each before its children.
func ArrangeAsTree(entries []Entry) (list []Process) {
	slices.SortFunc(entries, func(a, b Entry) int { return a.ID - b.ID })
	children := map[int][]Entry{}
	isListed := map[int]bool{}
	for _, e := range entries {
		children[e.Parent] = append(children[e.Parent], e)
		isListed[e.ID] = true
	}
	var add func(e Entry, depth int)
	add = func(e Entry, depth int) {
		e.Depth = depth
		list = append(list, e.Process)
		for _, child := range children[e.ID] {
			add(child, depth+1)
		}
	}
	for _, e := range entries {
		if !isListed[e.Parent] {
			add(e, 0)
		}
	}
	return list
}
