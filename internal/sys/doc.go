// Package sys is the folder for what weir needs from the operating system: files, mounts, errors, the boot,
// and a daemon's own memory and log.
//
// Like all of internal, its packages import nothing of weir outside internal.
package sys
