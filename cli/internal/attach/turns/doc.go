// Package turns makes the commands of one workspace start one at a time, so that each finds those before it, and
// can join them. It works with local files only, and never fails: a command without a turn may cost the workspace,
// but its number still keeps it from older outputs. See docs/design/workspaces.md.
package turns
