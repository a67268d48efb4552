// Package image makes the container image of a release: an index with one image for each
// architecture. An image contains only the binary, CA certificates, a user and a data directory. The
// same programs give the same bytes. No container engine is needed.
package image
