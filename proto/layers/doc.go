// Package layers is what clients and workers share of a directory that is uploaded in layers: its list of
// files, its digest, and how the layers combine.
//
// The design is described in docs/design/workspaces.md.
package layers
