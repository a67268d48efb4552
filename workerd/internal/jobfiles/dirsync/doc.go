// Package dirsync makes a directory equal to a layered upload by writing only what differs, and
// finds out afterwards what a job has changed in it. A job without a workspace uses only the first
// part, with an empty directory.
//
// For each command, call Refresh, Apply, DateChanges, BeginJob and EndJob, in that order. No
// process of a job may be running during these calls. Only ApplyEdit and the calls for a shell's
// prompts are made while the job runs, between BeginJob and EndJob. The package knows nothing of
// the cluster, nor of where directories are kept.
//
// Sources are the files that git tracks or would add; all other files are outputs. The rules that
// comments cite by number are in docs/design/workspaces.md.
package dirsync
