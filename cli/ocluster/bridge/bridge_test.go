package bridge

import (
	"testing"
	"testing/synctest"

	"github.com/weirbuild/weir/cli/ocluster/vat"
)

// A worker may be back before the end of its last connection is noticed.
func TestWorkerThatComesBackAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(Config{})
		connect := func() *queue {
			return &queue{bridge: b, conn: vat.New(nil, nil), pool: "p", name: "w", ended: make(chan struct{})}
		}
		old := connect()
		if err := old.take(t.Context()); err != nil {
			t.Fatal(err)
		}
		back := make(chan error, 1)
		go func() { back <- connect().take(t.Context()) }()
		synctest.Wait()
		old.leave()
		if err := <-back; err != nil {
			t.Fatal(err)
		}
		if err := connect().take(t.Context()); err == nil {
			t.Error("a second worker has the same name")
		}
	})
}
