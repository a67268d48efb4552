// Package git is the folder for what clients and workers both know of git: its addresses, its logins, and
// how to run it in a user's working tree.
//
// Like all of internal, its packages import nothing of weir outside internal.
package git
