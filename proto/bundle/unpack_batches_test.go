//go:build unix

package bundle

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

// makeBatchedTree returns a directory with enough files for several batches, and the names of the
// files in their order. A few files are too large or too deep for a batch.
func makeBatchedTree(t *testing.T) (*os.Root, []string) {
	t.Helper()
	deep := strings.Repeat("deep/", maxBatchDepth+1)
	root := makeTree(t, "mkdir -p 0 1 2 "+deep)
	random := rand.New(rand.NewPCG(1, 1))
	var names []string
	for i := range 6 * maxBatchFiles {
		name := fmt.Sprintf("%d/%03d", i/(2*maxBatchFiles), i)
		content := strings.Repeat(name, random.IntN(200))
		if i == 5*maxBatchFiles+3 {
			content = strings.Repeat("x", maxBatchBytes+1)
		}
		check(t, root.WriteFile(name, []byte(content), 0o600|os.FileMode(random.IntN(0o200))))
		names = append(names, name)
	}
	check(t, root.WriteFile(deep+"file", []byte("deep"), 0o644))
	return root, append(names, deep+"file")
}

func wantNoTempFiles(t *testing.T, root *os.Root) {
	t.Helper()
	if left := runShell(t, root.Name(), "find . -name '.weir-*'"); left != "" {
		t.Errorf("temporary files are left:\n%s", left)
	}
}

func TestUnpackInBatches(t *testing.T) {
	t.Parallel()
	source, names := makeBatchedTree(t)
	reader := openPacked(t, packTree(t, source, PackOptions{}))

	equalsOneByOne := func(t *testing.T, inPlace bool) {
		outside := makeTree(t, "echo mine > file")
		links := fmt.Sprintf("mkdir 0 2; for f in 0/001 0/100 2/300 2/323 2/324; do ln -s %s/file $f; done", outside.Name())
		batched, serial := makeTree(t, links), makeTree(t, links)
		var digested []string
		got, err := reader.Unpack(t.Context(), batched, UnpackOptions{InPlace: inPlace, Digested: func(name string, _ [sha256.Size]byte) {
			digested = append(digested, name)
		}})
		check(t, err)
		want, err := reader.Unpack(t.Context(), serial, UnpackOptions{KeepLocal: true})
		check(t, err)
		if got.Files != want.Files || got.Bytes != want.Bytes || len(got.Notes) != 5 || !slices.Equal(got.Notes, want.Notes) {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if !slices.Equal(digested, names) {
			t.Errorf("the digests came in the order %q", digested)
		}
		for _, root := range []*os.Root{batched, serial} { // an existing directory does not get the bundle's time
			runShell(t, root.Name(), "touch -t 200001010000 0 2")
		}
		wantEqualTrees(t, batched.Name(), serial.Name())
		if content := runShell(t, outside.Name(), "cat file"); content != "mine\n" {
			t.Errorf("the target of the links holds %q", content)
		}
	}
	t.Run("equals unpacking one by one", func(t *testing.T) { equalsOneByOne(t, false) })
	t.Run("equals unpacking one by one, in place", func(t *testing.T) { equalsOneByOne(t, true) })

	withBackups := func(dir string) UnpackOptions {
		return UnpackOptions{MakeBackupDir: func() (string, error) { return dir, nil }}
	}
	t.Run("backs up the files that it replaces", func(t *testing.T) {
		const ownFiles = "mkdir 0 1 2; for f in 0/000 0/063 0/064 1/200 2/323 2/383; do echo my $f > $f; done"
		target, backups := makeTree(t, ownFiles), t.TempDir()
		got, err := reader.Unpack(t.Context(), target, withBackups(backups))
		check(t, err)
		if got.Files != int64(len(names)) {
			t.Errorf("got %d files, want %d", got.Files, len(names))
		}
		runShell(t, target.Name(), "diff -r . "+source.Name())
		runShell(t, backups, "diff -r . "+makeTree(t, ownFiles).Name())
	})

	t.Run("reports the first error", func(t *testing.T) {
		// The second batch fails at its first file, before the first batch fails at its last.
		first, second := names[maxBatchFiles-1], names[maxBatchFiles]
		for _, options := range []UnpackOptions{{}, withBackups(t.TempDir())} {
			target := makeTree(t, fmt.Sprintf("mkdir -p %s/x %s/x", first, second))
			_, err := reader.Unpack(t.Context(), target, options)
			if !errors.Is(err, errDirectoryInTheWay) || !strings.Contains(err.Error(), first) {
				t.Errorf("got %v, want an error about %s", err, first)
			}
			wantNoTempFiles(t, target)
		}
	})

	t.Run("stops when cancelled", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		target, last := makeTree(t, ""), names[3*maxBatchFiles]
		_, err := reader.Unpack(ctx, target, UnpackOptions{Digested: func(name string, _ [sha256.Size]byte) {
			if name == last {
				cancel()
			}
		}})
		if _, statErr := target.Lstat(last); !errors.Is(err, context.Canceled) || statErr == nil {
			t.Errorf("got %v, and for %s: %v", err, last, statErr)
		}
		wantNoTempFiles(t, target)
	})
}
