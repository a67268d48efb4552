// Package userns gives each running container a range of user ids of its own, and shows it
// directories through idmapped mounts. On the disk, files keep their ordinary owners.
//
// All processes of a machine share the ranges. The package needs root.
//
// The design is described in docs/design/obuilder.md.
package userns
