// Package treetest runs random sequences of edits and weir exec commands, called histories, in one
// process. The client's and the worker's code operate on real directories, and a model predicts
// what a purely local directory would contain. See docs/design/workspaces.md for the rules.
package treetest
