// Package dirsync makes a directory equal to a layered upload by writing only what differs, and
// finds out afterwards what a job has changed in it. A job without a workspace uses only the first
// part, with an empty directory.
//
// Each stage of a command has its type:
//
//   - A Record describes the directory between commands. Call Refresh, and pass it to Apply.
//   - Apply returns an Update. Call DateChanges or AddSources, and then BeginJob.
//   - BeginJob returns a Tracker, which takes edits and answers a shell's prompts. Call EndJob last.
//
// No process of a job may be running until BeginJob has returned, nor during EndJob. The package
// knows nothing of the cluster, nor of where directories are kept.
//
// Sources are the files that git tracks or would add; all other files are outputs. The rules that
// comments cite by number are in docs/design/workspaces.md.
package dirsync
