// Package tinyelf wraps machine code for this CPU in a Linux executable that needs no other
// file, so that it runs in any container.
package tinyelf

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"runtime"
)

// The headers are loaded at baseAddress. The code follows them at CodeAddress, where it is entered.
const (
	baseAddress = 0x400000
	CodeAddress = baseAddress + 128
)

var processors = map[string]struct {
	machine elf.Machine
	order   elf.Data
	flags   uint32
}{
	"amd64":   {elf.EM_X86_64, elf.ELFDATA2LSB, 0},
	"arm64":   {elf.EM_AARCH64, elf.ELFDATA2LSB, 0},
	"ppc64le": {elf.EM_PPC64, elf.ELFDATA2LSB, 2}, // ABI version 2: the entry is code, not a descriptor
	"riscv64": {elf.EM_RISCV, elf.ELFDATA2LSB, 0},
	"s390x":   {elf.EM_S390, elf.ELFDATA2MSB, 0},
}

// Executable returns a file that loads the parts one after the other, readable and executable.
// Each part must have a fixed size, as package encoding/binary defines it.
func Executable(parts ...any) []byte {
	size := uint64(CodeAddress - baseAddress)
	for _, part := range parts {
		size += uint64(binary.Size(part))
	}
	p := processors[runtime.GOARCH]
	header := elf.Header64{Type: uint16(elf.ET_EXEC), Machine: uint16(p.machine), Version: 1, Entry: CodeAddress,
		Phoff: 64, Flags: p.flags, Ehsize: 64, Phentsize: 56, Phnum: 1}
	copy(header.Ident[:], append([]byte(elf.ELFMAG), byte(elf.ELFCLASS64), byte(p.order), byte(elf.EV_CURRENT)))
	segment := elf.Prog64{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_X), Vaddr: baseAddress, Filesz: size, Memsz: size, Align: 0x10000}
	const padding = uint64(0)
	var b bytes.Buffer
	for _, part := range append([]any{header, segment, padding}, parts...) {
		_ = binary.Write(&b, binary.NativeEndian, part) // writes to a buffer never fail
	}
	return b.Bytes()
}
