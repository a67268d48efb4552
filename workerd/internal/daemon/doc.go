// Package daemon is the folder for the parts of the daemon that need no Worker: its state directory, its
// capability and keys, its labels, its metrics pages, and what it adds to a job's log.
//
// Only package workerd imports them. Of workerd/internal, they may import all but kind.
package daemon
