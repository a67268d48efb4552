// Package snapshots saves the cluster's state to a file or a bucket, and restores it from there. Before
// a restore, it saves the state that would be lost.
package snapshots
