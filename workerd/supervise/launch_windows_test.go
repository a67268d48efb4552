package supervise

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/windows"
)

func init() { roles["crash"] = func() { windows.ExitProcess(0xC0000005) } }

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)); err != nil {
		t.Fatal(err)
	}
}

func TestExitCodesHave32Bits(t *testing.T) {
	r, c := newRunner(t), commandInRole("crash")
	if exit, _ := run(t, r, c); exit.Ok() || exit.String() != "exited with code 0xC0000005" {
		t.Errorf("got %v", exit)
	}
	c.Argv = []string{"cmd", "/c", "exit 256"}
	if exit, _ := run(t, r, c); exit != (Exit{Code: 256}) {
		t.Errorf("got %v", exit)
	}
}

func TestCmdGetsItsLineUnchanged(t *testing.T) {
	c := commandInRole("arguments")
	self := c.Argv[0]
	for want, args := range map[string][]string{
		"\"a  b\"\r\nc\r\n": {`echo "a  b"&& echo c`},
		`["x y" "z"]`:       {`"` + self + `" "x y" z`},
		`["a b" "" "c"]`:    {self, "a b", "", "c"},
	} {
		c.Argv = append([]string{"CMD.exe", "/C"}, args...)
		if _, out := run(t, newRunner(t), c); out != want {
			t.Errorf("%q: got %q, want %q", args, out, want)
		}
	}
}

func TestBatchFileRunsNothingFromItsArguments(t *testing.T) {
	r, c := newRunner(t), commandInRole("arguments")
	c.Dir = filepath.Join(t.TempDir(), "a b")
	writeFile(t, filepath.Join(c.Dir, "build.bat"), "@\""+c.Argv[0]+"\" %*\r\n@exit /b 7\r\n")
	args := []string{"plain", "", "a b", "x&echo hacked", "a|b>c", "(^)", "!OS!"}
	c.Argv = append([]string{"./build"}, args...)
	if exit, out := run(t, r, c); exit.Code != 7 || out != fmt.Sprintf("%q", args) {
		t.Errorf("got %v, %s", exit, out)
	}
	if got := quoteForBatch([]string{`%OS%`, `"&x`}); got != `"%%cd:~,%OS%%cd:~,%" """&x"` {
		t.Errorf("got %s", got)
	}
	c.Argv = []string{`.\build.bat`, "a\nb"}
	if _, err := r.Run(t.Context(), c, io.Discard); err == nil || !strings.Contains(err.Error(), "line breaks") {
		t.Errorf("got %v", err)
	}
}

func TestProgramsAreFoundInPathAlone(t *testing.T) {
	r, dir := newRunner(t), t.TempDir()
	writeFile(t, filepath.Join(dir, "tool.cmd"), "@echo from the checkout\r\n")
	writeFile(t, filepath.Join(dir, "bin", "tool"), "#!/bin/sh\n")
	writeFile(t, filepath.Join(dir, "bin", "tool.cmd"), "@echo from PATH\r\n")
	c := Command{Argv: []string{"tool"}, Dir: dir, Env: append(MachineVariables(), "Path=;"+filepath.Join(dir, "bin"))}
	if _, out := run(t, r, c); out != "from PATH\r\n" {
		t.Errorf("got %q", out)
	}
	c.Argv = []string{"missing"}
	_, err := r.Run(t.Context(), c, io.Discard)
	if fault, ok := errors.AsType[*StartError](err); !ok || fault.Code() != 127 {
		t.Errorf("got %v", err)
	}
}

func TestStartErrorsGiveAdvice(t *testing.T) {
	r, dir := newRunner(t), t.TempDir()
	writeFile(t, filepath.Join(dir, "getTime.bat"), "@echo noon\r\n")
	for want, argv := range map[string][]string{
		"write ./getTime.bat":      {"getTime.bat"},
		"built into cmd.exe":       {"ECHO", "hi"},
		"command line, put cmd /c": {"echo hi && dir /b"},
		"is not expanded":          {"missing"},
		"line breaks":              {"cmd", "/c", "echo one\nexit 1"},
	} {
		c := Command{Argv: argv, Dir: dir, Env: append(MachineVariables(), "PATH=%PATH%;"+filepath.Join(RootDir(), "System32"))}
		if _, err := r.Run(t.Context(), c, io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", argv, err, want)
		}
	}
}
