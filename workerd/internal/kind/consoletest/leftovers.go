package consoletest

import (
	"io"
	"testing"
	"time"
)

// slowWriter is slow with every write.
type slowWriter struct{ io.Writer }

func (w slowWriter) Write(p []byte) (int, error) {
	time.Sleep(20 * time.Millisecond)
	return w.Writer.Write(p)
}

// endlessLeftover is a script that exits with 0. Only then does its background process begin to write.
const endlessLeftover = `trap '' INT HUP; ` + afterExit + `exec yes) &`

// newSlowUser returns a user who reads too slowly for the grace period of endlessLeftover to run out.
func newSlowUser(t *testing.T, hasTerminal bool) *User {
	u := NewUser(t, hasTerminal)
	u.Console.Stdout = slowWriter{&u.Stdout}
	return u
}

// checkStopDuringLeftovers: a process whose leftovers were cut off has not succeeded.
func (k Kind) checkStopDuringLeftovers(t *testing.T) {
	job := k.startScript(newSlowUser(t, false), endlessLeftover)
	job.Await("y")
	job.stop()
	job.wantCancelled()

	job = k.startScript(NewUser(t, false), "read line")
	guest := newSlowUser(t, false).Join(job, "/bin/sh", "-c", endlessLeftover)
	guest.Await("y")
	job.stop()
	guest.wantCancelled()
}
