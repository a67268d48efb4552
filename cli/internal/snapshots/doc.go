// Package snapshots saves the cluster's state to a file, and restores it from a file or a bucket. Before
// a restore, it saves the state that would be lost.
package snapshots
