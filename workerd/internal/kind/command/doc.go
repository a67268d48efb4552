// Package command runs command jobs on the worker's host.
//
// The program starts in a private directory, which is removed afterwards. It gets the
// documented environment and runs as the job's user, never as root. None of its processes are
// left at the end.
//
// This is not a sandbox: the program can use the network, and read all files that its user can
// read. If the worker is not root, that is the worker's own user.
//
// The design is described in docs/design/executor.md.
package command
