package mtls

import (
	"bytes"
	"crypto/x509"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestCertificateIsReplacedWithoutRestart(t *testing.T) {
	ca := newCA(t)
	files := savePair(t, t.TempDir(), issuePair(t, ca, nodeRequest()), ca)
	node, err := LoadNode(files, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	addr, _ := listen(t, node.ServerConfig())
	served := func() *x509.Certificate {
		state, err := dial(addr, PinnedConfig([]Pin{Fingerprint(ca.Cert)}, addr, ProtoGRPC))
		if err != nil {
			t.Fatal(err)
		}
		return state.PeerCertificates[0]
	}
	before := served()
	if err := issuePair(t, ca, nodeRequest()).Save(files.Cert, files.Key); err != nil {
		t.Fatal(err)
	}
	end, tick := time.After(deadline), time.NewTicker(50*time.Millisecond)
	defer tick.Stop()
	for served().Equal(before) {
		select {
		case <-end:
			t.Fatal("the new certificate is not served")
		case <-tick.C:
		}
	}
}

func TestBrokenFilesKeepTheLastGoodState(t *testing.T) {
	ca, other := newCA(t), newCA(t)
	files := savePair(t, t.TempDir(), issuePair(t, ca, nodeRequest()), ca)
	var log bytes.Buffer
	node, err := LoadNode(files, hclog.New(&hclog.LoggerOptions{Output: &log}))
	if err != nil {
		t.Fatal(err)
	}
	good, now := node.currentMaterial(), time.Now()
	later := func() *material {
		now = now.Add(2 * recheckInterval)
		return node.reloadIfChanged(now)
	}
	replacement := issuePair(t, ca, nodeRequest())
	for what, change := range map[string]func() error{
		"half a file":      func() error { return os.WriteFile(files.Cert, replacement.CertPEM[:100], 0o600) },
		"another key":      func() error { return os.WriteFile(files.Cert, issuePair(t, ca, nodeRequest()).CertPEM, 0o600) },
		"another CA":       func() error { return issuePair(t, other, nodeRequest()).Save(files.Cert, files.Key) },
		"readable key":     func() error { return os.Chmod(files.Key, 0o644) },
		"no file any more": func() error { return os.Remove(files.Key) },
	} {
		if err := replacement.Save(files.Cert, files.Key); err != nil {
			t.Fatal(err)
		}
		good = later()
		log.Reset()
		if err := change(); err != nil {
			t.Fatal(err)
		}
		if what == "readable key" { // Changing only the key's mode does not trigger a reload, so touch the certificate.
			if err := os.Chtimes(files.Cert, now, now); err != nil {
				t.Fatal(err)
			}
		}
		if later() != good {
			t.Errorf("%s: the good certificate went out of use", what)
		}
		if !strings.Contains(log.String(), "keep using the previous certificate") {
			t.Errorf("%s: logged %q", what, log.String())
		}
	}
	if err := replacement.Save(files.Cert, files.Key); err != nil {
		t.Fatal(err)
	}
	if later() == good {
		t.Error("the repaired files were not read")
	}
}

func TestRenewedKeyIsUsedOnceItsModeIsRight(t *testing.T) {
	ca := newCA(t)
	files := savePair(t, t.TempDir(), issuePair(t, ca, nodeRequest()), ca)
	node, err := LoadNode(files, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	old := node.Certificate()
	if err := issuePair(t, ca, nodeRequest()).Save(files.Cert, files.Key); err != nil {
		t.Fatal(err)
	}
	for step, mode := range []os.FileMode{0o644, 0o600} {
		if err := os.Chmod(files.Key, mode); err != nil {
			t.Fatal(err)
		}
		now := node.reloadIfChanged(time.Now().Add(time.Duration(step+1) * 2 * recheckInterval)).cert.Leaf
		if renewed := !now.Equal(old); renewed != (mode == 0o600) {
			t.Errorf("with a key of mode %v the renewed certificate is in use: %v", mode, renewed)
		}
	}
}

func TestReloadFailureIsLoggedOnce(t *testing.T) {
	ca := newCA(t)
	files := savePair(t, t.TempDir(), issuePair(t, ca, nodeRequest()), ca)
	var log bytes.Buffer
	node, err := LoadNode(files, hclog.New(&hclog.LoggerOptions{Output: &log}))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(files.CA); err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		node.reloadIfChanged(time.Now().Add(time.Duration(i+1) * 2 * recheckInterval))
	}
	if n := strings.Count(log.String(), "\n"); n != 1 {
		t.Errorf("logged %d lines for one change:\n%s", n, log.String())
	}
}

func TestAuthorityIsReplacedWithoutRestart(t *testing.T) {
	first, second := newCA(t), newCA(t)
	files := savePair(t, t.TempDir(), issuePair(t, first, nodeRequest()), first)
	node, err := LoadNode(files, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	moved := newNode(t, second)
	addr, _ := listen(t, node.ServerConfig())
	if _, err := dial(addr, moved.ClientConfig(ProtoRaft)); err == nil {
		t.Fatal("a node of another CA was accepted")
	}
	savePair(t, strings.TrimSuffix(files.CA, "/ca.pem"), issuePair(t, first, nodeRequest()), first, second)
	node.reloadIfChanged(time.Now().Add(2 * recheckInterval))
	if pins := node.Pins(); !slices.Equal(pins, []Pin{Fingerprint(first.Cert), Fingerprint(second.Cert)}) {
		t.Errorf("pins %v", pins)
	}
	config := PinnedConfig([]Pin{Fingerprint(first.Cert)}, addr, ProtoRaft)
	config.GetClientCertificate = moved.ClientConfig(ProtoRaft).GetClientCertificate
	if _, err := dial(addr, config); err != nil {
		t.Errorf("both CAs are trusted now, but: %v", err)
	}
}

func TestLoadNodeRefuses(t *testing.T) {
	ca, other := newCA(t), newCA(t)
	past := nodeRequest()
	past.NotBefore, past.Valid = time.Now().Add(-2*time.Hour), time.Hour
	client := nodeRequest()
	client.Role = RoleClient
	for name, c := range map[string]struct {
		files Files
		want  string
	}{
		"expired":      {savePair(t, t.TempDir(), issuePair(t, ca, past), ca), "expired"},
		"other CA":     {savePair(t, t.TempDir(), issuePair(t, other, nodeRequest()), ca), "another CA"},
		"client role":  {savePair(t, t.TempDir(), issuePair(t, ca, client), ca), "not a node certificate"},
		"no files":     {Files{CA: "/nonexistent/ca.pem"}, "/nonexistent/ca.pem"},
		"empty bundle": {savePair(t, t.TempDir(), issuePair(t, ca, nodeRequest())), "no PEM certificate"},
	} {
		if _, err := LoadNode(c.files, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want it to say %q", name, err, c.want)
		}
	}
}
