// Package nodetest has the helpers that the tests of raftnode and its packages share. Only tests import it.
package nodetest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/proto/mtls"
)

// CA makes the certificates of one cluster.
type CA struct {
	Authority *mtls.Authority
	dir       string
}

// NewCA makes an authority in a temporary directory.
func NewCA(t testing.TB) *CA {
	a, err := mtls.NewAuthority("test", time.Hour)
	Must(t, err)
	ca := &CA{a, t.TempDir()}
	Must(t, a.Save(filepath.Join(ca.dir, "ca.pem"), filepath.Join(ca.dir, "ca.key")))
	return ca
}

// Issue returns a loaded identity for a node on loopback.
func (ca *CA) Issue(t testing.TB, name string) *mtls.Node {
	pair, err := ca.Authority.Issue(mtls.Request{Role: mtls.RoleNode, Name: name, Hosts: []string{"127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"}, Valid: time.Hour})
	Must(t, err)
	files := mtls.Files{Cert: filepath.Join(ca.dir, name+".pem"), Key: filepath.Join(ca.dir, name+".key"), CA: filepath.Join(ca.dir, "ca.pem")}
	Must(t, pair.Save(files.Cert, files.Key))
	node, err := mtls.LoadNode(files, hclog.NewNullLogger())
	Must(t, err)
	return node
}

// Logger logs at the level in RAFTNODE_LOG, or not at all.
func Logger(name string) hclog.Logger {
	if os.Getenv("RAFTNODE_LOG") == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Name: name, Level: hclog.LevelFromString(os.Getenv("RAFTNODE_LOG")), Output: os.Stderr})
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Eventually waits for a condition, generously.
func Eventually(t testing.TB, what string, condition func() error) {
	t.Helper()
	deadline := time.After(30 * time.Second)
	every := time.NewTicker(5 * time.Millisecond)
	defer every.Stop()
	for {
		err := condition()
		if err == nil {
			return
		}
		select {
		case <-deadline:
			t.Fatalf("waiting for %s: %v", what, err)
		case <-every.C:
		}
	}
}
