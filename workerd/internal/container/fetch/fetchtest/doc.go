// Package fetchtest tests implementations of container.Fetcher, and makes images for other
// tests. It needs root.
package fetchtest
