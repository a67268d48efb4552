// Package copystore stores trees as plain directories. A tree is a copy of its base; hard links
// share the files that its step did not change. This works on every file system, but each step
// costs a copy of its base.
package copystore
