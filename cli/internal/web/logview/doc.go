// Package logview reads build logs for many viewers at a time.
//
// The cluster sends a running log only once, however many viewers follow it. The package never keeps a whole
// large log in memory. It reads the log once to index its lines, which are numbered from 1, and can then find
// any line without reading the rest.
//
// The package reads logs with the viewer's own capability: viewers with different capabilities share
// nothing.
package logview
