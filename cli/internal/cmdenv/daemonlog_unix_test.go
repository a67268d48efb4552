//go:build unix

package cmdenv

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestDaemonOutlivesItsLogsReaderAndItsChildrenDoNot(t *testing.T) {
	const roleVariable = "WEIR_TEST_DAEMON"
	if os.Getenv(roleVariable) != "" {
		e := &Env{Stderr: os.Stderr}
		e.OpenDaemonLog(func(w io.Writer) hclog.Logger { return hclog.New(&hclog.LoggerOptions{Output: w}) }).Info("a line")
		e.FlushDaemonLog()
		fmt.Println("child:", exec.Command("sh", "-c", "kill -PIPE $$").Run())
		return
	}
	reader, writer, err := os.Pipe()
	testenv.Must(t, err)
	defer writer.Close()
	testenv.Must(t, reader.Close())
	program, err := os.Executable()
	testenv.Must(t, err)
	daemon := exec.Command(program, "-test.run", "^"+t.Name()+"$")
	daemon.Env, daemon.Stderr = append(os.Environ(), roleVariable+"=1"), writer
	if out, err := daemon.Output(); err != nil || !strings.Contains(string(out), "child: signal: broken pipe") {
		t.Errorf("the daemon ends with %v, and says %q", err, out)
	}
}
