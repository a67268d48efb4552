package mtls

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestReloadRefusesARevokedCertificateButTakesTheList(t *testing.T) {
	ca, stolen := newCA(t), t.TempDir()
	good, bad := issuePair(t, ca, nodeRequest()), issuePair(t, ca, nodeRequest())
	files := savePair(t, t.TempDir(), good, ca)
	node, err := LoadNode(files, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	inUse := node.Certificate()
	if s := node.State(); !slices.Equal(s.CAs, []string{Fingerprint(ca.Cert).String()}) || s.RevokedID != "" || s.Refused != "" {
		t.Errorf("at the start: %+v", s)
	}
	if _, err := ca.Revoke(files.CA, savePair(t, stolen, bad, ca).Cert); err != nil {
		t.Fatal(err)
	}
	var ids []string
	for i, pair := range []*Pair{bad, good} {
		if err := pair.Save(files.Cert, files.Key); err != nil {
			t.Fatal(err)
		}
		node.reloadIfChanged(time.Now().Add(time.Duration(i+1) * time.Minute))
		s := node.State()
		if !node.Certificate().Equal(inUse) || s.Revoked != 1 || strings.Contains(s.Refused, "was revoked") != (pair == bad) {
			t.Errorf("step %d: %+v", i, s)
		}
		ids = append(ids, s.RevokedID)
	}
	if ids[0] == "" || ids[0] != ids[1] {
		t.Errorf("the same revocations have the ids %q", ids)
	}
}
