// Package layerstore implements the layer store, the directory in which every container.Store
// keeps trees and caches.
//
// Only one process can use a directory at a time. Kept trees are always complete. After a crash, nothing
// incomplete is left; after a crash of the machine, everything that the disk may have lost is removed.
// The package also decides which drafts of a cache are kept, and when its layers are merged.
//
// Here, as in all packages below container, a layer is a layer of an image or of an overlay mount,
// never one of an upload.
//
// The design is described in docs/design/obuilder.md.
package layerstore
