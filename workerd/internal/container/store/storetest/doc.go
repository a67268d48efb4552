// Package storetest tests implementations of container.Store. It needs root.
package storetest
