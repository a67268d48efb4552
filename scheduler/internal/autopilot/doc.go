// Package autopilot manages the members of the cluster while this node leads: it decides who
// votes and who leads, and removes dead members.
//
// planSteps chooses the next steps from a description of the members, without a clock or I/O. The
// Pilot watches the members and takes those steps. Package raftnode checks each step again,
// and never leaves the voters without a majority that answers.
//
// The design is described in docs/design/autopilot.md.
package autopilot
