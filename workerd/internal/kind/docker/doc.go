// Package docker builds the Dockerfiles of jobs, with BuildKit's daemon or with the
// docker program, and pushes the images.
//
// A job can read no file of the machine but its checkout, can push only to repositories that the worker
// allows, and leaves no process, file or credential behind. The log shows steps as they run. If the engine
// or a registry is down, a job waits for it before giving up.
//
// The package does not run the engine: the operator does, and the engine's own configuration determines
// what builds may access.
//
// The design is described in docs/design/docker.md.
package docker
