package testenv

import (
	"os"
	"os/exec"
	"sync"
	"testing"
)

// KeepForking starts short processes until the test ends. Between its fork and its exec, each has a copy of all
// files, locks and listeners that the test has open.
func KeepForking(t testing.TB) {
	var forking sync.WaitGroup
	t.Cleanup(forking.Wait)
	for range 4 {
		forking.Go(func() {
			for t.Context().Err() == nil {
				if err := exec.Command(os.Args[0], "-test.list=^$").Run(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
}
