// Package fetchtest tests implementations of obuilder.Fetcher, and makes images for other
// tests. It needs root.
package fetchtest
