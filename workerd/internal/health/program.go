package health

import (
	"runtime"

	"github.com/weirbuild/weir/workerd/internal/tinyelf"
)

// exitCode is the machine code for exit_group(0), by architecture.
var exitCode = map[string]any{
	"amd64":   []byte{0xb8, 0xe7, 0, 0, 0, 0x31, 0xff, 0x0f, 0x05}, // mov eax, 231; xor edi, edi; syscall
	"arm64":   []uint32{0xd2800bc8, 0xd2800000, 0xd4000001},        // mov x8, 94; mov x0, 0; svc 0
	"ppc64le": []uint32{0x380000ea, 0x38600000, 0x44000002},        // li r0, 234; li r3, 0; sc
	"riscv64": []uint32{0x05e00893, 0x00000513, 0x00000073},        // li a7, 94; li a0, 0; ecall
	"s390x":   []uint16{0xa729, 0x0000, 0x0af8},                    // lghi r2, 0; svc 248
}

// Program returns a Linux executable that exits with 0 at once and needs no other file, so a container
// without an image can run it. ok is false on unsupported architectures.
func Program() (text []byte, ok bool) {
	code, ok := exitCode[runtime.GOARCH]
	if !ok {
		return nil, false
	}
	return tinyelf.Executable(code), true
}
