// Package upload sends a working tree and its git export in layers, so that an upload is only as
// large as the change. It also lists what has changed since, and keeps the record of the tree's
// workspaces. Its list of sent layers is only a cache: without it, everything is sent again.
//
// In this package, "layer" always means a layer of an upload, never one of a container image.
//
// The design is described in docs/design/workspaces.md.
package upload
