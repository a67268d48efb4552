// Package layers contains the code that clients and workers share for a directory that is uploaded
// in layers: the directory's file list, its digest, and the rules for merging layers.
//
// A layer of an upload holds the files that changed since the layers below it. It is not a layer of
// a container image.
//
// The design is described in docs/design/workspaces.md.
package layers
