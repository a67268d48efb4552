// Package upload sends a working tree in layers, so that an upload is only as large as the change.
// It also writes back what a job has changed in its workspace, and keeps downloads from overwriting
// the user's work.
//
// The state that it saves about a tree is only a cache: without it, everything is sent again. The
// design is described in docs/design/workspaces.md.
package upload
