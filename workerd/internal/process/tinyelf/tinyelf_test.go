package tinyelf

import (
	"bytes"
	"debug/elf"
	"io"
	"testing"
)

// The tests of packages health and pidone run the programs.
func TestExitProgramIsEnteredAtItsCode(t *testing.T) {
	for name, a := range architectures {
		program, _ := ExitProgram(name)
		file, err := elf.NewFile(bytes.NewReader(program))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		segment := file.Progs[0]
		loaded, err := io.ReadAll(segment.Open())
		if err != nil || file.Machine != a.machine || !bytes.Equal(loaded[file.Entry-segment.Vaddr:], a.encodeParts(a.exit)) {
			t.Errorf("%s: the file %+v loads %x (%v)", name, file.FileHeader, loaded, err)
		}
	}
	if _, ok := ExitProgram("vax"); ok {
		t.Error("there is a program for an unknown architecture")
	}
}
