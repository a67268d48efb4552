// Package clustersim tests a whole cluster on the fake clock of testing/synctest, with a simulated
// network. It has only tests; docs/simulation.md explains how to run and extend them.
//
// A history is a seeded series of overlapping faults. A scenario is a fixed series that shows one
// fault. Each runs in a process of its own, at one of two levels: raftnode alone under a state
// machine that hashes its commands, or real servers, workers and clients with imitated builds.
//
// One goroutine, the director, injects all faults and owns the world and its machines. It acts only
// while all other goroutines are blocked. Those others share only types with a mutex of their own,
// and hand everything else to the director with world.after.
package clustersim
