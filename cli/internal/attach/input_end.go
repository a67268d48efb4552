package attach

import (
	"io"
	"os"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/console"
)

// Ctrl-C ends all programs of a pipeline, so weir's input ends too. A command that saw that end before its own signal
// would take a part of its input for the whole.

// heldInput passes on the end of the input only once it is clear that no signal came with it, or the process has that.
type heldInput struct {
	io.Reader
	a *attachment
}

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
	cmdenv.AwaitPendingSignals()
	if len(in.a.seenSignals) == 0 {
		return n, err
	}
	select {
	case <-in.a.signalled:
		return n, err
	case <-in.a.ctx.Done():
		return n, console.ErrClosed
	}
}
