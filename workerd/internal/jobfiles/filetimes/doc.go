// Package filetimes sets the modification times of a job's sources so that make, ninja and cargo
// rebuild the right files. A file from which a cache was built gets its old time back, and any
// other file is made newer than the cache.
//
// It knows nothing of where caches are kept. The design is described in docs/design/caches.md.
package filetimes
