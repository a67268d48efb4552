//go:build linux

package bridge

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestEncryptedKeyOpensOnlyForItsWorkerAndGateways(t *testing.T) {
	newBridge := func() *Bridge {
		key, err := identity.Load(t.TempDir() + "/key.pem")
		testenv.Must(t, err)
		return New(Config{Key: key})
	}
	q, key := &queue{bridge: newBridge(), pool: "p", name: "w"}, strings.Repeat("k", 32)
	label := q.encryptKey([]byte(key))
	testenv.Must(t, fsm.ValidateLabel(keyLabel, label))
	if got := q.decryptKey(label); string(got) != key {
		t.Errorf("the key is %q", got)
	}
	for what, got := range map[string][]byte{
		"another worker":      (&queue{bridge: q.bridge, pool: "p", name: "x"}).decryptKey(label),
		"another gateway key": (&queue{bridge: newBridge(), pool: "p", name: "w"}).decryptKey(label),
		"a changed label":     q.decryptKey(label[:56] + "AAAAAAAA"),
		"a short label":       q.decryptKey("yes"),
	} {
		if got != nil {
			t.Errorf("%s gives %q", what, got)
		}
	}
}

func TestKeyInUseFollowsFromTheWorkersRecord(t *testing.T) {
	gatewayKey, err := identity.Load(t.TempDir() + "/key.pem")
	testenv.Must(t, err)
	q, older := &queue{bridge: New(Config{Key: gatewayKey}), pool: "p", name: "w"}, bytes.Repeat([]byte("k"), 32)
	for _, c := range []struct {
		version, label string
		want           []byte
	}{
		{"0.9.0", "", nil},
		{"dev", "", nil},
		{"0.10.0", "", q.deriveInstanceKey()},
		{"0.10.0", q.encryptKey(older), older},
		{"dev", derivedLabel, q.deriveInstanceKey()},
	} {
		known := &pb.Worker{Version: c.version}
		if c.label != "" {
			known.Labels = []*pb.Label{{Name: keyLabel, Value: c.label}}
		}
		if got := q.findKeyInUse(known); !bytes.Equal(got, c.want) {
			t.Errorf("version %s, label %q: key %x, want %x", c.version, c.label, got, c.want)
		}
	}
}

func TestCheckKind(t *testing.T) {
	for kind, want := range map[string]string{
		"docker": "", "obuilder": "", "custom:day10": "", "day10": "or custom:day10", "custom": "or custom:KIND", "custom:*": "list each custom kind",
	} {
		if err := CheckKind(kind); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", kind, err, want)
		}
	}
}
