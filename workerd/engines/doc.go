// Package engines opens the engines that a worker runs jobs with, and has the table of the kinds of job
// that it can run. It opens only the engines that the worker's flags allow.
//
// Package scheduler/kinds describes each kind for clients and the cluster.
package engines
