package raftnode

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A flipped bit in an entry's payload is found at the next start, with either store.
func TestChecksumDetectsFlippedBit(t *testing.T) {
	t.Parallel()
	for _, store := range []string{Bolt, WAL} {
		t.Run(store, func(t *testing.T) {
			c := newTestCluster(t, 1, func(c *Config) { c.LogStore = store })
			c.startAll()
			c.propose("before")
			c.propose("a recognizable payload")
			c.propose("after")
			n := c.nodes[0]
			must(t, n.shutdown())
			must(t, n.tryStart()) // the undamaged log starts
			must(t, n.shutdown())
			if turned := flipBits(t, n.dir, "recognizable"); turned == 0 {
				t.Fatal("no file holds the payload")
			}
			err := n.tryStart()
			if err == nil || !strings.Contains(err.Error(), "checksum does not match") || !strings.Contains(err.Error(), "weir server reset") {
				t.Fatalf("%v, want the damage and the remedy", err)
			}
		})
	}
}

// flipBits flips one bit in each occurrence of text in the files below dir.
func flipBits(t *testing.T, dir, text string) (turned int) {
	must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if n := bytes.Count(content, []byte(text)); err == nil && n > 0 {
			turned += n
			other := append([]byte{text[0] ^ 1}, text[1:]...)
			err = os.WriteFile(path, bytes.ReplaceAll(content, []byte(text), other), 0o600)
		}
		return err
	}))
	return turned
}
