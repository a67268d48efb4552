// Package syncs has the channel operations, locks and waits that package sync lacks.
//
// It imports only the standard library.
package syncs
