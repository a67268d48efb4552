// Package obuilder builds OBuilder specs. Each step makes a file tree from the one before, in
// a sandbox. The result is kept under an id made of everything that the step depends on.
//
// A step whose id is known does not run again; its log is replayed. If several builds need a
// step at the same time, it runs once, and is stopped when the last of them leaves. A failed or
// interrupted step leaves nothing. Ids are printed, but never reveal a secret.
//
// The implementations of Store, Sandbox and Fetcher decide where trees are stored, how commands are
// isolated and where images come from.
//
// The design is described in docs/design/obuilder.md.
package obuilder
