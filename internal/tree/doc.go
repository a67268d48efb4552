// Package tree describes, scans, compares and replaces the files of a directory, for the client and the worker.
//
// Names are relative and have slashes, and the top is ".". Nothing here follows a symbolic link or waits for a
// named pipe, since a job may have left either. The design is described in docs/design/workspaces.md.
package tree
