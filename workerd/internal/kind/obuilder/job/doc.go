// Package job runs a cluster's OBuilder jobs: it makes the checkout that the spec copies from,
// and builds the spec with the worker's engine.
//
// The checkout is private to the attempt and removed afterwards. It has no .git, because that
// differs between two checkouts of the same commit, and copies of it would never be found in
// the cache. Images cannot be files of the machine.
package job
