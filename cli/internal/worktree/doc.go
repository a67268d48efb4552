// Package worktree is the folder for the user's files on their way to a job and back: the upload, its git
// export, live edits, and writing back a command's changes.
//
// Of cli/internal, its packages may import jobs, cmdenv and ui.
package worktree
