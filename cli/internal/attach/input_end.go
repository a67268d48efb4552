package attach

import (
	"io"
	"os"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/console"
)

// In "producer | weir exec -- consumer", Ctrl-C kills the producer, so weir gets SIGINT and the end
// of its input at the same moment. If the remote consumer saw the end of the input before the
// signal, it would mistake truncated input for complete input. So the signal must reach the remote
// command first.

// heldInput is a reader that delays io.EOF until weir is sure that it has received no signal, or
// until the remote command has received the signal too.
type heldInput struct {
	io.Reader
	a *attachment
}

// holdEndOfInput wraps input in a heldInput, unless weir reads a regular file or the null device, which Ctrl-C cannot cut short.
func (a *attachment) holdEndOfInput(input io.Reader) io.Reader {
	if file, isFile := a.env.Stdin.(*os.File); isFile {
		if info, err := file.Stat(); err == nil && !info.Mode().IsRegular() && !isNullDevice(info) {
			return heldInput{input, a}
		}
	}
	return input
}

func isNullDevice(file os.FileInfo) bool {
	null, err := os.Stat(os.DevNull)
	return err == nil && os.SameFile(file, null)
}

func (in heldInput) Read(p []byte) (int, error) {
	n, err := in.Reader.Read(p)
	if err != io.EOF {
		return n, err
	}
	cmdenv.AwaitPendingSignals() // the signal may be a moment behind the end of the input
	if len(in.a.seenSignals) == 0 {
		return n, err
	}
	select {
	case <-in.a.signalled: // the remote command has the signal
		return n, err
	case <-in.a.ctx.Done():
		return n, console.ErrClosed
	}
}
