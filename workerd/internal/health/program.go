package health

import (
	"runtime"

	"github.com/weirbuild/weir/workerd/internal/process/tinyelf"
)

// Program returns a Linux executable that exits with 0 at once and needs no other file, so a container
// without an image can run it. ok is false on unsupported architectures.
func Program() (text []byte, ok bool) { return tinyelf.ExitProgram(runtime.GOARCH) }
