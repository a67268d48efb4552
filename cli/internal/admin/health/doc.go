// Package health queries the status of nodes and workers, and describes it for the user: what is
// wrong, which node may be stopped, and which zone the cluster can lose.
package health
