// Package health asks nodes and workers how they are, and describes the answers: what is wrong, which
// node may stop, and which zone the cluster can lose.
package health
