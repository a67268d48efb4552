// Package workspaces gives a job the checkout of a layered upload. For weir exec and weir shell, it keeps
// that checkout between jobs, and exchanges changes with the client. Package dirsync updates the files.
package workspaces
