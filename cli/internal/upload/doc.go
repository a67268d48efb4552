// Package upload sends a working tree in layers, so that an upload is as large as the change, and writes
// back what a job has changed in its workspace. It also keeps downloads from undoing the user's work.
//
// What it remembers of a tree is only a cache: without it, everything is sent again. The design is
// described in docs/design/workspaces.md.
package upload
