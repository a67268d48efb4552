//go:build linux

package runc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// i386Program returns a program for i386 that exits at once, with code 7.
func i386Program() []byte {
	code := []byte{0xb8, 252, 0, 0, 0, 0xbb, 7, 0, 0, 0, 0xcd, 0x80} // mov eax, 252; mov ebx, 7; int 0x80
	const base, header, segment = 0x400000, 52, 32
	size := uint32(header + segment + len(code))
	var b bytes.Buffer
	b.WriteString("\x7fELF\x01\x01\x01")
	b.Write(make([]byte, 9))
	for _, field := range []any{
		uint16(2), uint16(3), uint32(1), uint32(base + header + segment), uint32(header), uint32(0),
		uint32(0), uint16(header), uint16(segment), uint16(1), uint16(0), uint16(0), uint16(0),
		uint32(1), uint32(0), uint32(base), uint32(base), size, size, uint32(5), uint32(0x1000),
	} {
		_ = binary.Write(&b, binary.LittleEndian, field) // writes to a buffer never fail
	}
	b.Write(code)
	return b.Bytes()
}

// 32-bit programs run if the machine supports them, even with the filter for sync calls. Otherwise the
// error explains why.
func Test32BitPrograms(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("the program is one for amd64")
	}
	s := open(t, Config{Dir: t.TempDir(), FastSync: true})
	root := enginetest.BusyboxTree(t)
	file := filepath.Join(root, "narrow")
	testenv.Must(t, os.WriteFile(file, i386Program(), 0o755))
	var out bytes.Buffer
	exit, err := s.Run(t.Context(), root, container.Command{Argv: []string{"/narrow"}, Dir: "/"}, &out)
	if errors.Is(exec.Command(file).Run(), syscall.ENOEXEC) {
		if err == nil || !strings.Contains(err.Error(), "for the processor 386") {
			t.Errorf("%+v, %v", exit, err)
		}
	} else if err != nil || exit.Code != 7 || out.Len() > 0 {
		t.Errorf("%+v, %v, %q; want code 7", exit, err, out.String())
	}
}
