// Package writeback applies a job's changes to the working tree, and guards downloads into it. It
// never replaces a file that the user has changed since the job got it, and treats all that a worker
// sends as untrusted.
//
// The design is described in docs/design/workspaces.md.
package writeback
