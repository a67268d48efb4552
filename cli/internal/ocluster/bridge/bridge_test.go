//go:build linux

package bridge

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/testenv"
)

// A worker may reconnect before the bridge notices that its previous connection has ended.
func TestClaimNameWaitsForOldConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(Config{})
		connect := func() *queue {
			return &queue{bridge: b, conn: vat.New(nil, nil), pool: "p", name: "w", ended: make(chan struct{})}
		}
		old := connect()
		testenv.Must(t, old.claimName(t.Context()))
		back := make(chan error, 1)
		go func() { back <- connect().claimName(t.Context()) }()
		synctest.Wait()
		old.releaseName()
		if err := <-back; err != nil {
			t.Fatal(err)
		}
		if err := connect().claimName(t.Context()); err == nil {
			t.Error("a second worker has the same name")
		}
	})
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
