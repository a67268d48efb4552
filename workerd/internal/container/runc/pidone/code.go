//go:build 386 || amd64 || arm || arm64 || ppc64le || riscv64 || s390x

package pidone

// findCode returns the machine code of the assembly function run, in this program's own text
// segment.
func findCode() *[codeSize]byte

func init() { code = findCode() }
