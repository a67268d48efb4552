// Package fetch fetches base images from registries, with credentials and through mirrors, and
// from OCI layouts and docker-archives.
//
// It unpacks layers only below the given directory, whatever they contain, and checks all
// digests. A spec can read files of the machine only if Config allows it.
//
// The design is described in docs/design/obuilder.md.
package fetch
