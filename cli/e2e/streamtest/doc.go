// Package streamtest tests weir exec and weir shell, with real processes and terminals on loopback.
package streamtest
