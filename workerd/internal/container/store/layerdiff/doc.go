// Package layerdiff compares and merges stacks of overlayfs layers, without mounting them. A stack is
// a list of directories, the uppermost first. An ordinary tree is a stack of one layer.
//
// The work depends on how much two stacks differ: the layers that they share are searched, but not
// listed. New layers may consist of hard links, so nobody may write to a layer's files afterwards.
//
// The design is described in docs/design/obuilder.md.
package layerdiff
