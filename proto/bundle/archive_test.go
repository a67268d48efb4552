//go:build unix

package bundle

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestWriteTarHasItsAnnouncedSize(t *testing.T) {
	root := makeTree(t, `long=$(printf %0200d 0); mkdir -p $long/$long; seq 1000 >$long/$long/é; ln $long/$long/é hard; ln -s $long/$long soft; : >empty`)
	for _, options := range []PackOptions{{}, {NoTimes: true}} {
		reader := openPacked(t, packTree(t, root, options))
		var archive bytes.Buffer
		check(t, reader.WriteTar(t.Context(), &archive, "all"))
		if size, err := reader.TarBytes(t.Context(), "all"); err != nil || size != int64(archive.Len()) {
			t.Errorf("%+v: announced %d bytes, %v; wrote %d", options, size, err, archive.Len())
		}
		dir := t.TempDir()
		check(t, os.WriteFile(filepath.Join(dir, "all.tar"), archive.Bytes(), 0o600))
		runShell(t, dir, "tar -xf all.tar && diff -r --no-dereference all '"+root.Name()+"'")
	}
}
