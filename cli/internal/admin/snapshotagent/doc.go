// Package snapshotagent keeps snapshots of a cluster in a directory or an S3 bucket.
//
// Time is divided into intervals, and each has at most one snapshot: a snapshot's name contains its
// interval, and no two files can have the same name. So several agents can run at once: the one that
// stored the last snapshot goes first, and another one steps in if it does not.
//
// Only complete files get a name. The package removes only old snapshots of the same cluster: after
// it has stored a new one, or to make room, and never the newest. Every call to the cluster or the store has a deadline.
package snapshotagent
