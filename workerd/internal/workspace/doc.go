// Package workspace makes a directory equal to an upload in layers by writing only what differs, and finds out
// afterwards what a job has changed in it. A job without a workspace does the first with an empty directory.
//
// It knows nothing of the cluster, nor of where directories are kept. No process of a job may be running
// during its calls. The design is described in docs/design/workspaces.md.
package workspace
