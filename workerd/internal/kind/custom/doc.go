// Package custom runs jobs of kinds that the worker's operator has defined, each with a
// program.
//
// The program gets the job's payload on its standard input, and nothing from the job in its
// arguments. It runs like a command job, in the checkout. The last line that it writes to file
// descriptor 3 is the job's output.
package custom
