package scheduler

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
)

func TestReloadRefusesACertificateForAnotherNodeOrHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{cfg: Default(), log: hclog.NewNullLogger()}
		s.cfg.DataDir, s.cfg.TLSDir, s.cfg.Advertise = t.TempDir(), t.TempDir(), "one.example.org:7000"
		files := s.cfg.tlsFiles()
		ca, err := mtls.NewAuthority("test", time.Hour)
		testenv.Must(t, err)
		install := func(name, host string) error {
			pair, err := ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: name, Hosts: []string{host}, Valid: time.Hour})
			if err != nil {
				return err
			}
			return pair.Save(files.Cert, files.Key)
		}
		if err := errors.Join(ca.Save(files.CA, filepath.Join(t.TempDir(), "key")), install("n1", "one.example.org"), s.openIdentity()); err != nil {
			t.Fatal(err)
		}
		first := s.tls.Certificate()
		for _, c := range []struct{ name, host, refusal string }{
			{"n2", "one.example.org", `is for node "n2"`},
			{"n1", "two.example.org", "does not name host one.example.org"},
			{"n1", "one.example.org", ""},
		} {
			testenv.Must(t, install(c.name, c.host))
			time.Sleep(time.Minute) // on the test's own clock
			refused, isKept := s.tls.State().Refused, s.tls.Certificate().Equal(first)
			if !strings.Contains(refused, c.refusal) || isKept != (c.refusal != "") || isKept != (refused != "") {
				t.Errorf("%s at %s: kept the first certificate: %t; refusal %q", c.name, c.host, isKept, refused)
			}
		}
	})
}
