// Package cgroup limits processes with control groups of version 1 or 2. It lists the processes in
// a group, and reports whether the kernel has killed any of them for lack of memory, and why.
//
// Both versions give the same answers. The package moves only the caller's own processes: runc and
// the engines put theirs into groups themselves.
package cgroup
