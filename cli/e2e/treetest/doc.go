// Package treetest plays random histories of weir exec in one process. The client's code and the worker's work on
// real directories, and a model says what a local directory would have. See docs/design/workspaces.md for the rules.
package treetest
