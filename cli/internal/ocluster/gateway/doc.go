// Package gateway lets OCluster's own programs use a weir cluster. It serves OCluster's API and passes
// every call on.
//
// Each of OCluster's capabilities contains a token of weir. The gateway calls the cluster with it, so
// the cluster decides about rights and limits, and its audit shows the caller. The gateway cancels a
// job when its client no longer wants it. If a connection or the gateway is lost, the client submits
// the job again and gets the same one. If the cluster does not answer, the gateway ends the connection
// instead of failing the build, and the client submits again. The gateway stores no state and no logs.
// docs/design/gateway.md says how several gateways share jobs and workers.
package gateway
