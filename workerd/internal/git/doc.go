// Package git makes a job's checkout: one commit, with others merged into it, and its
// submodules.
//
// Fetched commits stay in a bare clone for each repository. Jobs that need no history use a
// second clone. Clones repair themselves after a crash. Together they stay within a limit: the
// least recently used ones are removed, but none that is in use.
//
// A checkout shares no files with a clone. The worker's rights are only used to fetch and copy,
// in clones that no job can access and without hooks, filters or configuration from a
// repository. Everything else runs with the job's rights.
//
// The package refuses sources that package gitaddress refuses. It writes no credentials to a
// disk, and gives what was fetched with credentials only to jobs that the server still admits.
//
// The design is described in docs/design/git.md.
package git
