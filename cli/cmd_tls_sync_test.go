//go:build linux

package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestTLSCommandsUpdateTheCopiesThatTheyMade(t *testing.T) {
	t.Chdir(t.TempDir())
	tls := func(want int, line string) string {
		t.Helper()
		code, _, said := run(t, strings.Fields("tls "+line)...)
		if code != want {
			t.Fatalf("weir tls %s: exit code %d: %s", line, code, said)
		}
		return said
	}
	read := func(path ...string) string {
		text, err := os.ReadFile(filepath.Join(path...))
		testenv.Must(t, err)
		return string(text)
	}
	checkCopies := func(name, said string) {
		t.Helper()
		for _, dir := range []string{"tls/n1", "tls/n2", "elsewhere"} {
			if read(dir, name) != read("tls", name) || !strings.Contains(said, filepath.Join(dir, name)) {
				t.Errorf("%s in %s is stale, or is not named in %q", name, dir, said)
			}
		}
	}
	tls(0, "ca create")
	tls(0, "ca create --dir other")
	for _, node := range []string{"n1", "n2", "n3 --out elsewhere", "edited"} {
		tls(0, "cert create --host localhost --name "+node)
	}
	oldest, edited := read("tls/ca.pem"), read("tls/ca.pem")+read("other/ca.pem")
	if err := errors.Join(os.WriteFile("tls/edited/ca.pem", []byte(edited), 0o600), os.CopyFS("tls/n2.bak", os.DirFS("tls/n2"))); err != nil {
		t.Fatal(err)
	}
	said := tls(0, "cert revoke tls/n2/node.pem")
	checkCopies(tlsdir.CAFile, said)
	if read("tls/edited/ca.pem") != edited || read("tls/n2.bak/ca.pem") != oldest || strings.Count(said, "left alone") != 2 {
		t.Errorf("files that weir did not write were changed, or not named: %s", said)
	}
	checkCopies(tlsdir.CAFile, tls(0, "ca rotate"))
	tls(0, "cert create --host localhost --name n1")
	tls(0, "cert create --host localhost --name edited")
	if said := tls(cmdenv.ExitUsage, "ca retire"); !strings.Contains(said, "elsewhere") {
		t.Errorf("retire with a certificate of the old CA: %s", said)
	}
	tls(0, "cert create --host localhost --name n3")
	checkCopies(tlsdir.CAFile, tls(0, "ca retire"))

	// Write the CA files as release 0.2.0 left them.
	for _, dir := range []string{"tls/n1", "tls/n2", "elsewhere"} {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, tlsdir.CAFile), []byte(read("tls/ca.pem")+oldest), 0o600))
	}
	testenv.Must(t, os.Rename("other/gossip.key", "tls/gossip.key"))
	said = tls(0, "sync")
	checkCopies(tlsdir.CAFile, said)
	checkCopies(tlsdir.GossipFile, said)
}

func TestTLSRetireSaysWhatItDid(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, step := range [][2]string{
		{"create", ""}, {"retire", "nothing to retire"}, {"rotate", ""}, {"retire", "weir admin init --again"}, {"retire", "nothing to retire"},
	} {
		if code, out, said := run(t, "tls", "ca", step[0]); code != 0 || !strings.Contains(out, step[1]) {
			t.Fatalf("weir tls ca %s: exit code %d, want %q in: %s%s", step[0], code, step[1], out, said)
		}
	}
}
