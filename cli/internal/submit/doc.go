// Package submit is the folder for making a job from a command line, a working tree or a CI step.
//
// Of cli/internal, its packages may import all folders but local and workerproc.
package submit
