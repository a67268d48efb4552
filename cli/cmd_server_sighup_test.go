//go:build linux

package cli

import (
	"bufio"
	"context"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
)

// A node keeps running after SIGHUP, which service managers send for a reload.
func TestServerSurvivesSIGHUP(t *testing.T) {
	dir := t.TempDir()
	for _, args := range []string{"ca create", "cert create --host 127.0.0.1 --name n1"} {
		if code, _, said := run(t, strings.Fields("tls "+args+" --dir "+dir+"/tls")...); code != cmdenv.ExitOK {
			t.Fatal(said)
		}
	}
	address, err := freeport.Find("127.0.0.1")
	testenv.Must(t, err)
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	log, stderr := io.Pipe()
	ended := make(chan int, 1)
	go func() {
		ended <- Main(ctx, []string{"server", "--data-dir", dir + "/data", "--tls-dir", dir + "/tls/n1", "--listen", address,
			"--http-listen", "", "--bootstrap-expect", "1", "--profile", "local"}, strings.NewReader(""), io.Discard, stderr)
		_ = stderr.Close() // never fails
	}()
	sent, ignored := false, false
	for lines := bufio.NewScanner(log); lines.Scan(); {
		t.Log(lines.Text())
		switch {
		case !sent && strings.Contains(lines.Text(), "leading"):
			sent = true
			if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
				t.Error(err)
			}
		case strings.Contains(lines.Text(), "ignored SIGHUP"):
			ignored = true
			stop()
		}
	}
	if code := testenv.Receive(t, ended); code != cmdenv.ExitOK || !ignored {
		t.Errorf("exit code %d; SIGHUP was ignored: %v", code, ignored)
	}
}
