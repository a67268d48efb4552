// Package caches names, chooses, keeps and saves the caches of jobs. A missing or damaged cache never
// fails a job. See docs/design/caches.md.
package caches
