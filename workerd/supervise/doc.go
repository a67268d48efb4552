// Package supervise runs a command so that none of its processes is left behind, whatever
// the command does and however the caller ends.
//
// Each command has a supervisor: this same binary, started again, where Main takes over.
// When Run returns, every process of the command is dead, including those that left its
// session or their parent. If the caller dies, they die within a second. A command gets
// exactly the given environment, user and file descriptors, its own session, no core
// dumps, and no way to gain privileges.
//
// This is not a sandbox: the command uses the host's files, network and resources. The
// program's main must call Main first.
//
// The design is described in docs/design/supervise.md.
package supervise
