// Package fleet installs, upgrades, renews and removes the machines of a cluster. It decides what
// happens in which order; the package setup changes a single machine. Every operation can be
// repeated after an interruption.
package fleet
