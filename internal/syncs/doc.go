// Package syncs has the channel operations, locks and waits that package sync lacks.
package syncs
