// Package cmdenv is the environment of a command: its streams, its connection to the cluster, its
// output and progress, its interrupts, and the exit code that an error stands for.
package cmdenv
