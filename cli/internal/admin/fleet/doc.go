// Package fleet installs, upgrades, renews and removes the machines of a cluster. It decides what
// happens in which order; the package setup changes a single machine. Every operation can be
// repeated after an interruption. The files apply*.go run on the machine that is being set up, and
// all others on the operator's.
package fleet
