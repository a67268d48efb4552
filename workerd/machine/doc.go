// Package machine checks what a machine can run as a worker, and says how to fix what is
// missing.
//
// It tries the real parts: it mounts file systems, creates namespaces and asks daemons,
// and leaves nothing behind.
package machine
