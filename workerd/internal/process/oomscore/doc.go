// Package oomscore sets the oom_score_adj of the worker and of the processes that it starts.
//
// When a machine runs out of memory, Linux adds each process's share of the memory, in thousandths,
// to that score, and kills the process with the highest sum. Ordinary jobs get the score of any
// other process, so that size decides. Only the worker and jobs with reserved memory get a lower
// one. docs/reference/limits.md has the rules.
package oomscore
