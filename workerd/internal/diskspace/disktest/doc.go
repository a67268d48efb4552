// Package disktest gives a test a small disk of its own that it may fill.
//
// Nothing is left behind, however the test ends, because the test runs in its own process and mount
// namespace.
package disktest
