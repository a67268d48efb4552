// Package network is the folder for making, tuning and imitating connections.
//
// Like all of internal, its packages import nothing of weir outside internal.
package network
