// Package tinyelf wraps machine code in a Linux executable that needs no other file, so that it
// runs in any container.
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

const largestPageSize = 0x10000

type architecture struct {
	machine elf.Machine
	class   elf.Class
	order   elf.Data
	flags   uint32
	exit    any // the machine code for exit_group(0)
}

var architectures = map[string]architecture{
	"386": {elf.EM_386, elf.ELFCLASS32, elf.ELFDATA2LSB, 0,
		[]byte{0xb8, 0xfc, 0, 0, 0, 0x31, 0xdb, 0xcd, 0x80}}, // mov eax, 252; xor ebx, ebx; int 0x80
	"amd64": {elf.EM_X86_64, elf.ELFCLASS64, elf.ELFDATA2LSB, 0,
		[]byte{0xb8, 0xe7, 0, 0, 0, 0x31, 0xff, 0x0f, 0x05}}, // mov eax, 231; xor edi, edi; syscall
	"arm": {elf.EM_ARM, elf.ELFCLASS32, elf.ELFDATA2LSB, 5 << 24, // EABI version 5
		[]uint32{0xe3a070f8, 0xe3a00000, 0xef000000}}, // mov r7, 248; mov r0, 0; svc 0
	"arm64": {elf.EM_AARCH64, elf.ELFCLASS64, elf.ELFDATA2LSB, 0,
		[]uint32{0xd2800bc8, 0xd2800000, 0xd4000001}}, // mov x8, 94; mov x0, 0; svc 0
	"ppc64le": {elf.EM_PPC64, elf.ELFCLASS64, elf.ELFDATA2LSB, 2, // ABI version 2: the entry is code, not a descriptor
		[]uint32{0x380000ea, 0x38600000, 0x44000002}}, // li r0, 234; li r3, 0; sc
	"riscv64": {elf.EM_RISCV, elf.ELFCLASS64, elf.ELFDATA2LSB, 0,
		[]uint32{0x05e00893, 0x00000513, 0x00000073}}, // li a7, 94; li a0, 0; ecall
	"s390x": {elf.EM_S390, elf.ELFCLASS64, elf.ELFDATA2MSB, 0,
		[]uint16{0xa729, 0x0000, 0x0af8}}, // lghi r2, 0; svc 248
}

// Executable returns a file for this program's architecture that loads the parts one after the
// other, readable and executable. Each part must have a fixed size, as package encoding/binary
// defines it.
func Executable(parts ...any) []byte {
	return architectures[runtime.GOARCH].linkProgram(parts...)
}

// ExitProgram returns an executable for the architecture goarch that exits with 0 at once. ok is
// false if the architecture is unknown.
func ExitProgram(goarch string) (program []byte, ok bool) {
	a, ok := architectures[goarch]
	if !ok {
		return nil, false
	}
	return a.linkProgram(a.exit), true
}

func (a architecture) linkProgram(parts ...any) []byte {
	file := append(make([]byte, CodeAddress-baseAddress), a.encodeParts(parts...)...)
	copy(file, a.encodeHeaders(len(file)))
	return file
}

func (a architecture) encodeHeaders(fileSize int) []byte {
	ident := [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(a.class), byte(a.order), byte(elf.EV_CURRENT)}
	if a.class == elf.ELFCLASS64 {
		return a.encodeParts(
			elf.Header64{Ident: ident, Type: uint16(elf.ET_EXEC), Machine: uint16(a.machine), Version: 1, Entry: CodeAddress,
				Phoff: 64, Flags: a.flags, Ehsize: 64, Phentsize: 56, Phnum: 1},
			elf.Prog64{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_X), Vaddr: baseAddress,
				Filesz: uint64(fileSize), Memsz: uint64(fileSize), Align: largestPageSize})
	}
	return a.encodeParts(
		elf.Header32{Ident: ident, Type: uint16(elf.ET_EXEC), Machine: uint16(a.machine), Version: 1, Entry: CodeAddress,
			Phoff: 52, Flags: a.flags, Ehsize: 52, Phentsize: 32, Phnum: 2},
		elf.Prog32{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_X), Vaddr: baseAddress,
			Filesz: uint32(fileSize), Memsz: uint32(fileSize), Align: largestPageSize},
		// Without this header, Linux makes all readable memory of a 32-bit program and its children executable.
		elf.Prog32{Type: uint32(elf.PT_GNU_STACK), Flags: uint32(elf.PF_R | elf.PF_W)})
}

func (a architecture) encodeParts(parts ...any) []byte {
	var order binary.ByteOrder = binary.LittleEndian
	if a.order == elf.ELFDATA2MSB {
		order = binary.BigEndian
	}
	var b bytes.Buffer
	for _, part := range parts {
		_ = binary.Write(&b, order, part) // writes to a buffer never fail
	}
	return b.Bytes()
}
