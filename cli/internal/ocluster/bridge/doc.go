// Package bridge lets OCluster's workers build for a weir cluster. For each worker that connects to
// the gateway, it runs a weir worker that passes its jobs on.
//
// If a worker or the bridge is lost, its jobs run again elsewhere. The operator says which kinds of
// job OCluster's workers can build, since the bridge cannot know.
package bridge
