// Package liveedit sends the user's edits to a running job, and fetches a shell's changes at its
// prompts. Each edit either arrives, or the user is warned.
//
// The design is described in docs/design/workspaces.md.
package liveedit
