// Package runc runs commands in containers with runc.
//
// When Run returns, no process of the command is left; if this process dies, none is left a
// second later. Open removes everything else that an earlier process left. Secrets never touch
// a disk. The package needs root, and a main function that calls supervise.Main first.
//
// The design is described in docs/design/obuilder.md.
package runc
