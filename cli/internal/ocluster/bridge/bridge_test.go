//go:build linux

package bridge

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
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

func TestCheckKind(t *testing.T) {
	for kind, want := range map[string]string{
		"docker": "", "obuilder": "", "custom:day10": "", "day10": "or custom:day10", "custom": "or custom:KIND", "custom:*": "list each custom kind",
	} {
		if err := CheckKind(kind); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", kind, err, want)
		}
	}
}
