// Package diskspace watches disks, prunes caches when space runs short, and reserves
// space for what must be written even on a full disk.
//
// The design is described in docs/design/workerd.md.
package diskspace
