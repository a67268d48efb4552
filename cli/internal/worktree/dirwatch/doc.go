// Package dirwatch reports which entries in a set of directories have changed. Unlike a watcher
// that delivers events on a channel, it can be asked for all changes up to now. It never misses a
// change silently: it refuses file systems that other machines can change, and it reports when the
// kernel has dropped events.
//
// It works only on Linux. See docs/design/workspaces.md.
package dirwatch
