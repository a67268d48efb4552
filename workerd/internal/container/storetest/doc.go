// Package storetest tests implementations of obuilder.Store. It needs root.
package storetest
