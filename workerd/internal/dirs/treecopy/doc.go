// Package treecopy copies file trees with everything that a build may depend on: owners, modes,
// times, attributes, hard links and devices.
//
// Changes to the copy never affect the original. Sockets are left out, because they are useless
// without their process.
package treecopy
