// Package treesync moves the files of a job: it uploads the working tree and inputs, sends live edits,
// downloads artifacts, and writes a command's changes back.
package treesync
