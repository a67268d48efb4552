// Package cistep submits the job of a CI step. A step that is retried finds its earlier job, and
// does not build the same thing twice.
package cistep
