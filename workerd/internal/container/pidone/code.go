//go:build amd64 || arm64

package pidone

import (
	"debug/elf"
	"runtime"
)

// findCode returns the instructions of run, in this program's own text.
func findCode() *[codeSize]byte

func init() {
	machine, code = map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[runtime.GOARCH], findCode()
}
