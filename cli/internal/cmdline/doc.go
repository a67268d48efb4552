// Package cmdline checks what was typed or configured before a command runs: arguments, values of
// flags, and settings from files and variables. For a mistake, it suggests what was meant.
package cmdline
