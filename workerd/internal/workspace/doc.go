// Package workspace makes a directory equal to an upload in layers by writing only what differs, and finds out
// afterwards what a job has changed in it. A job without a workspace does the first with an empty directory.
//
// A command's way is Refresh, Apply, DateChanges, BeginJob and EndJob. No process of a job may be running
// during these calls; only ApplyEdit and the calls for a shell's prompts are for the time between the last two.
// The package knows nothing of the cluster, nor of where directories are kept.
//
// The rules that comments name by their numbers are in docs/design/workspaces.md.
package workspace
