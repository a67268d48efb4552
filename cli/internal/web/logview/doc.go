// Package logview reads build logs for many viewers at a time.
//
// The cluster sends a running log once, however many people follow it. The package never keeps a
// whole large log in memory, but reads it once to number its lines, from 1. After that it finds any
// line without reading the rest.
//
// The package reads logs with the viewer's own capability: viewers with different capabilities share
// nothing.
package logview
