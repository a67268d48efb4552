// Package client is the Go client of a weir cluster.
//
// It uses every address in a capability, and follows jobs and logs through changes of leader
// without losing or repeating a byte. It repeats a submit only with the same request key, so a
// retry never creates a second job. If it cannot know the outcome of a call, it returns an error
// that says so. It prints nothing, and writes to disk only to transfer files.
//
// From its first call until Close, a client asks a node for the cluster's members twice a minute.
// So it finds a cluster that has left all addresses in the capability.
package client
