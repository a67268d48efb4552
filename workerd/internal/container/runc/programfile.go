//go:build linux

package runc

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"path"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
)

// readHead returns the beginning of a regular file of the container; nil: it cannot be read.
func (inst *instance) readHead(file string) []byte {
	if !path.IsAbs(file) {
		file = path.Join(inst.Dir, file)
	}
	tree := inst.root
	name := file
	for _, b := range inst.Binds {
		if below, ok := strings.CutPrefix(file, strings.TrimSuffix(b.Target, "/")+"/"); ok {
			tree = b.Source
			name = below
		}
	}
	root, err := inroot.Open(tree)
	if err != nil {
		return nil
	}
	defer root.Close()
	head, _ := root.ReadHead(name, 256) // the content is only used to explain another error
	return head
}

// interpreterOf returns the program that a script names in its first line; "": none. Like the kernel, it
// treats a carriage return as part of the name.
func interpreterOf(head []byte) string {
	line, ok := strings.CutPrefix(string(head), "#!")
	if !ok {
		return ""
	}
	line = strings.TrimLeft(line, " \t")
	if end := strings.IndexAny(line, " \t\n"); end >= 0 {
		return line[:end]
	}
	return line
}

// processorOf returns the architecture that an ELF file is for; "": it is another kind of file.
func processorOf(head []byte) string {
	const machineAt = 18
	if len(head) < machineAt+2 || !bytes.HasPrefix(head, []byte(elf.ELFMAG)) {
		return ""
	}
	var order binary.ByteOrder = binary.LittleEndian
	if elf.Data(head[elf.EI_DATA]) == elf.ELFDATA2MSB {
		order = binary.BigEndian
	}
	return strings.ToLower(strings.TrimPrefix(elf.Machine(order.Uint16(head[machineAt:])).String(), "EM_"))
}

// isPlainScript reports whether a file is text without a #! line, which shells and execvp give
// to /bin/sh.
func isPlainScript(head []byte) bool {
	return head != nil && !bytes.Contains(head, []byte{0}) && interpreterOf(head) == ""
}
