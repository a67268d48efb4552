// Package engine stores the file trees that containers start from: base images, and the results of
// steps that were run on them. A tree's id is a hash of everything that the tree depends on.
//
// A step whose id is known does not run again; its log is replayed. If several builds need a step
// at the same time, it runs once, and is stopped when the last of them leaves. A failed or
// interrupted step leaves nothing. Ids are printed, but never reveal a secret.
//
// The design is described in docs/design/obuilder.md.
package engine
