// Package submit makes a job from a command line, a working tree or a CI step, and follows it. It has the
// flags and the work of weir submit, run, exec and shell.
//
// Of cli/internal, it and the packages below it may import all folders but local and workerproc.
package submit
