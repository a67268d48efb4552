// Package jobfilestest gives tests of executors the files of a worker, with a cluster in memory.
package jobfilestest
