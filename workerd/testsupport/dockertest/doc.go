// Package dockertest runs the engines that build Dockerfiles, for tests. It needs
// root.
package dockertest
