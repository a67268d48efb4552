//go:build linux

package setup

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func runScript(t *testing.T, script string) {
	t.Helper()
	c := exec.Command("sh", "-ec", script)
	c.Dir = t.TempDir()
	if said, err := c.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, said)
	}
}

func TestInstallationWaitsForTheLockOfRPM(t *testing.T) {
	runScript(t, `sleep() { touch free; }
rpm() { [ -e free ] || { echo "error: can't create transaction lock on /var/lib/rpm/.rpm.lock ($cause)"; return 1; }; }
if (cause='Read-only file system'; `+commandsByManager["dnf"].install+`); then exit 1; fi
cause='Resource temporarily unavailable'; `+commandsByManager["dnf"].install)
}

func TestRenewalFollowsLinks(t *testing.T) {
	runScript(t, `mkdir tls vault; touch vault/key vault/cert; ln -s ../vault/key tls/node-key.pem; ln -s ../vault/cert tls/node.pem
dir=tls key=k certificate=c
`+replacePair+`
[ -L tls/node-key.pem ]; [ -L tls/node.pem ]; [ "$(cat vault/*)" = ck ]`)
}

func TestIsRevoked(t *testing.T) {
	ca, dir := newAuthority(), t.TempDir()
	stolen, other := []byte(newNodeFile(ca, "n1").TLS[certFile]), []byte(newNodeFile(ca, "n1").TLS[certFile])
	trustFile, stolenFile := filepath.Join(dir, caFile), filepath.Join(dir, certFile)
	testenv.Must(t, os.WriteFile(trustFile, ca.CertPEM(), 0o600))
	testenv.Must(t, os.WriteFile(stolenFile, stolen, 0o600))
	revoked := must(ca.Revoke(trustFile, stolenFile))
	trust := must(os.ReadFile(trustFile))
	if !IsRevoked(revoked, trust) || IsRevoked(revoked, ca.CertPEM()) || IsRevoked(parseCertificates(other)[0], trust) {
		t.Error("it does not find exactly the revoked certificate")
	}
}
