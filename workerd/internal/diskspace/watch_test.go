//go:build linux && !quick

package diskspace_test

import (
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

func TestWatchBlamesADiskOnlyWithEvidence(t *testing.T) {
	const complaint = "cc: write error: No space left on device\n"
	disktest.Disk(t, 8<<20, func(t *testing.T, dir string) {
		for name, c := range map[string]struct {
			isUsed, fills bool
			staysFull     bool // the disk stays full until the build has stopped
			output        string
			runsOn        time.Duration // how long the build runs after the disk has room again
			err           error
			isBlamed      bool
		}{
			"words on a disk with room":       {isUsed: true, output: complaint},
			"full at the end":                 {isUsed: true, fills: true, staysFull: true, isBlamed: true},
			"full just before the end":        {isUsed: true, fills: true, runsOn: time.Second},
			"full long before the end":        {isUsed: true, fills: true, runsOn: time.Minute},
			"full long before, with words":    {isUsed: true, fills: true, runsOn: time.Minute, output: complaint, isBlamed: true},
			"full long before, with an error": {fills: true, runsOn: time.Minute, err: errors.New("git: " + complaint), isBlamed: true},
			"full, with an error of git":      {fills: true, err: errors.New("unable to write file a"), isBlamed: true},
			"full, with git's own words":      {fills: true, output: "write error. Out of diskspace", isBlamed: true},
			"another build's disk":            {fills: true},
			"an error that names the disk":    {err: &diskspace.FullError{Dir: dir, Err: io.EOF}, isBlamed: true},
		} {
			synctest.Test(t, func(t *testing.T) {
				w := diskspace.StartWatch(dir)
				defer w.Stop()
				if c.fills {
					filler := disktest.Fill(t, dir)
					<-time.After(time.Second)
					if c.staysFull {
						w.NoteUse(dir)
					}
					if err := os.Remove(filler); err != nil {
						t.Fatal(err)
					}
				}
				out := w.ScanOutput(io.Discard)
				for _, b := range []byte(c.output) {
					_, _ = out.Write([]byte{b})
				}
				<-time.After(c.runsOn)
				if c.isUsed {
					w.NoteUse(dir)
				}
				if got := w.FindFullDisk(c.err); (got == dir) != c.isBlamed || w.WasNearlyFull() != c.fills {
					t.Errorf("%s: the full disk is %q, and nearly full is %v", name, got, w.WasNearlyFull())
				}
				if w.HasCausedFailure() {
					t.Errorf("%s: the build would run again, although no room was made", name)
				}
			})
		}
	})
}
