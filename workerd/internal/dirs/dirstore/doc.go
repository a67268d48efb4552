// Package dirstore stores the directories that a worker keeps between jobs: copies of caches,
// workspaces, and the directories of failed jobs. A copy is either idle, or belongs to one job. A
// copy that may be half written never becomes idle again, even after a crash. The package does not
// know what the files mean; see docs/design/caches.md.
package dirstore
