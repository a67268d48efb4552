//go:build linux

package obuilder_test

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

// A disk that fills during a build fails that build with a message, and its space is freed for the next
// one.
func TestFullDisk(t *testing.T) {
	testenv.NeedRoot(t)
	for kind := range stores {
		t.Run(kind, func(t *testing.T) {
			disktest.Disk(t, 32<<20, func(t *testing.T, dir string) {
				b := newFixtureIn(t, kind, dir)
				for _, test := range []struct{ steps, log string }{
					{`(run (shell "dd if=/dev/zero of=/big bs=1M count=64"))`, "No space left on device"},
					{`(run (shell "yes 'a line that fills the disk' | head -c 67108864"))`, "a line that fills the disk"},
				} {
					out := newOutput()
					_, err := b.Build(b.Context(), b.request(test.steps), out)
					if err == nil || !strings.Contains(err.Error(), "the disk of "+dir) || !strings.Contains(err.Error(), "is nearly full") {
						t.Errorf("%s: %v, want an error that names the disk", test.steps, err)
					}
					if !strings.Contains(out.String(), test.log) {
						t.Errorf("%s: the log has no %q: %.500s", test.steps, test.log, out.String())
					}
				}
				b.build(b.request(`(run (shell "dd if=/dev/zero of=/small bs=1M count=8 && rm /small"))`))
			})
		})
	}
}

// A disk whose space or inodes are used up by results and caches recovers: results are removed first, then
// caches, and no more than necessary.
func TestPruneUntil(t *testing.T) {
	testenv.NeedRoot(t)
	for _, c := range []struct{ what, fill string }{
		{"bytes", "dd if=/dev/zero of=$0/f bs=1M count=20 2>&1"},
		{"inodes", "i=0; while [ $i -lt 900 ]; do : >$0/$i; i=$((i+1)); done"},
	} {
		t.Run(c.what, func(t *testing.T) {
			test := func(t *testing.T, dir string) {
				b := newFixtureIn(t, "overlay", dir)
				fill := strings.ReplaceAll(c.fill, "$0", "/c")
				cached := `(run (cache (c (target /c))) (shell "ls /c | wc -l; ` + fill + `"))`
				b.build(b.request(cached))
				b.build(b.request(`(run (shell "mkdir /c; ` + fill + `"))`))
				for _, step := range []struct {
					percent float64
					unused  time.Duration
					removed int
					log     string // expected in the log of a build that uses the cache
				}{
					{50, time.Hour, 0, "---> using"},
					{50, 0, 1, "---> using"},
					{90, 0, 3, "\n0\n"},
				} {
					if n, err := b.PruneUntil(t.Context(), isFree(b.Dir(), step.percent), time.Now().Add(-step.unused)); n != step.removed || err != nil {
						t.Errorf("%+v: removed %d, %v", step, n, err)
					}
					if _, log := b.build(b.request(cached)); !strings.Contains(log, step.log) {
						t.Errorf("%+v: the log is\n%s", step, log)
					}
				}
			}
			if c.what == "bytes" {
				disktest.Disk(t, 64<<20, test)
			} else {
				disktest.Inodes(t, 3000, test)
			}
		})
	}
}

// isFree returns a function that reports whether a percentage of a disk is free.
func isFree(dir string, percent float64) func() bool {
	return func() bool {
		bytes, inodes, err := diskspace.FreePercent(dir)
		return err != nil || min(bytes, inodes) >= percent
	}
}

// With the store copy, whatever copies a base or a cache first removes old results, but no more than it needs.
func TestCopyStoreMakesRoomForItsCopies(t *testing.T) {
	testenv.NeedRoot(t)
	const cached = `(run (cache (c (target /c))) (shell "%s"))`
	const large = `(run (shell "head -c 8000000 /dev/zero >/large"))`
	for name, use := range map[string]func(*fixture) error{
		"base": func(b *fixture) error {
			_, err := b.Build(b.Context(), b.request(large+`(run (shell "true"))`), io.Discard)
			return err
		},
		"cache": func(b *fixture) error {
			_, err := b.Build(b.Context(), b.request(fmt.Sprintf(cached, "true")), io.Discard)
			return err
		},
		"container": func(b *fixture) error {
			_, err := runCommand(b.Context(), b.Engine, "busybox", container.Command{Argv: []string{"true"}, Dir: "/"}, io.Discard)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			disktest.Disk(t, 64<<20, func(t *testing.T, dir string) {
				b := newFixtureIn(t, "copy", dir)
				var old []string
				for i := range 8 {
					id, _ := b.build(b.request(fmt.Sprintf(`(run (shell "head -c 3000000 /dev/zero >/old%d"))`, i)))
					old = append(old, id)
				}
				b.build(b.request(fmt.Sprintf(cached, "head -c 8000000 /dev/zero >/c/large")))
				b.build(b.request(large))
				filler := disktest.Fill(t, dir)
				info, err := os.Stat(filler)
				testenv.Must(t, err)
				testenv.Must(t, os.Truncate(filler, info.Size()-500_000))

				testenv.Must(t, use(b))
				if b.Has(old[0]) || !b.Has(old[7]) {
					t.Errorf("the oldest result is kept: %v; the newest: %v", b.Has(old[0]), b.Has(old[7]))
				}
			})
		})
	}
}
