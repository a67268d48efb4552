// Package gitexport decides what a job gets of the user's git repositories, and writes it into an
// export: a small repository in the client's cache. A job never gets the user's own .git. The package
// sends nothing, and knows no cluster.
//
// The design is described in docs/design/workspaces.md.
package gitexport
