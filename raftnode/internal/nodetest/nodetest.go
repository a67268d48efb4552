// Package nodetest has the helpers that the tests of raftnode and its packages share. Only tests import it.
package nodetest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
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
	testenv.Must(t, err)
	ca := &CA{a, t.TempDir()}
	testenv.Must(t, a.Save(filepath.Join(ca.dir, "ca.pem"), filepath.Join(ca.dir, "ca.key")))
	return ca
}

// Issue returns a loaded identity for a node on loopback.
func (ca *CA) Issue(t testing.TB, name string) *mtls.Node {
	pair, err := ca.Authority.Issue(mtls.Request{
		Role:  mtls.RoleNode,
		Name:  name,
		Hosts: []string{"127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"},
		Valid: time.Hour,
	})
	testenv.Must(t, err)
	files := mtls.Files{Cert: filepath.Join(ca.dir, name+".pem"), Key: filepath.Join(ca.dir, name+".key"), CA: filepath.Join(ca.dir, "ca.pem")}
	testenv.Must(t, pair.Save(files.Cert, files.Key))
	node, err := mtls.LoadNode(files, hclog.NewNullLogger())
	testenv.Must(t, err)
	return node
}

// Logger logs at the level in RAFTNODE_LOG, or not at all.
func Logger(name string) hclog.Logger {
	if os.Getenv("RAFTNODE_LOG") == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Name: name, Level: hclog.LevelFromString(os.Getenv("RAFTNODE_LOG")), Output: os.Stderr})
}
