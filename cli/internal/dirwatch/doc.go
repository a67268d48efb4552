// Package dirwatch reports which entries of some directories have changed. Unlike a watcher that delivers events on a
// channel, it can be asked for all that has happened up to now. It never misses a change silently: it refuses
// file systems that other machines change, and says when the system has dropped events.
//
// Only Linux has it. See docs/design/workspaces.md.
package dirwatch
