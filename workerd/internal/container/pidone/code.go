//go:build amd64 || arm64 || ppc64le || riscv64 || s390x

package pidone

// findCode returns the instructions of run, in this program's own text.
func findCode() *[codeSize]byte

func init() { code = findCode() }
