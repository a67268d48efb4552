package fleet

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestRestoreSaysHowToRenewExpiredCertificates(t *testing.T) {
	n := setup.Node{Name: "n1", Host: "n1.example.org"}
	s := &installer{Env: &cmdenv.Env{Now: time.Now}, dir: clusterDir(filepath.Join(t.TempDir(), "old copy")), machines: []*sshMachine{{node: &n}, {}}}
	request := certificateRequest(n)
	request.Hosts = append(request.Hosts, "lb.example.org")
	testenv.Must(t, tlsdir.CreateCA(s.dir.joinPath("tls"), "weir", caTerm))
	testenv.Must(t, tlsdir.CreateCert(s.dir.joinPath("tls"), s.dir.tlsDir(n), request))
	testenv.Must(t, s.refuseExpiredCertificates())

	s.Now = func() time.Time { return time.Now().Add(400 * tlsdir.Day) }
	want := "`weir tls cert create --dir '" + s.dir.joinPath("tls") + "' --name n1 --host lb.example.org --host n1.example.org`"
	if err := s.refuseExpiredCertificates(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}
