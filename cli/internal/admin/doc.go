// Package admin is the folder for the work of an operator's commands: installing and upgrading machines,
// snapshots, the cluster's health, and reports.
//
// Of cli/internal, its packages may import cmdline, credentials, worktree, jobs, cmdenv and ui.
package admin
