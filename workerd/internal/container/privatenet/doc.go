// Package privatenet makes private networks. A job in one has its own ports and loopback interface,
// resolves names as the worker does, and reaches the outside, but not the worker, link-local
// addresses or other jobs.
//
// A network is two namespaces and a process. The job's namespace is connected only to a router's,
// whose routes refuse what the job must not reach. The router passes the rest to slirp4netns, which
// opens ordinary sockets on the worker. No process of the job is in the router's namespace, so even
// raw packets obey its routes. Nothing changes in the worker's own namespace, and nothing is left
// if the worker dies. The package needs root.
//
// The design is described in docs/design/privatenet.md.
package privatenet
