//go:build linux && !quick

package windowstest

import (
	"fmt"
	"os"
	"strings"

	"github.com/weirbuild/weir/proto/bundle"
)

// testCommandLine uses weir.exe as a client.
func testCommandLine(w *world) {
	run := func(wantCode int, args ...string) string {
		w.Helper()
		code, out := w.runWindows(append(args[:2:2], append([]string{"--connect", "ci.cap"}, args[2:]...)...)...)
		if code != wantCode {
			w.Errorf("%q: exit code %d, want %d:\n%s", args, code, wantCode, out)
		}
		return strings.ReplaceAll(out, "\r", "")
	}
	w.write("tree/s/t/b.sh", "true\n")
	w.write("tree/Makefile", "one")
	w.write("tree/makefile", "two")
	w.Must(os.MkdirAll(w.Path("repo"), 0o700))
	w.git("init", w.Path("tree"))
	w.git("-C", w.Path("tree"), "add", ".")
	w.git("-C", w.Path("tree"), "add", "--chmod=+x", "s/t/b.sh")
	w.Must(os.Remove(w.Path("tree/makefile")))
	out := run(0, "submit", "--pool=win", "--detach", "--upload", "tree", "--dir", `s\t`,
		"--artifact", "sub", "--", "cmd", "/c", `mkdir sub & copy b.sh sub\b.sh`)
	w.checkContains(out, `skipped makefile: git also has "Makefile"`)
	id := jobID.FindString(out)
	job, _ := w.await(id, succeeded)
	checkModes := func(reader *bundle.Reader, want string) {
		entries, err := reader.Entries(w.Context())
		w.Must(err)
		var got string
		for _, e := range entries {
			got += fmt.Sprintf("%s=%o ", e.Name, e.Mode)
		}
		if got != want {
			w.Errorf("got %s, want %s", got, want)
		}
	}
	artifacts, err := w.AdminClient.OpenArtifacts(w.Context(), job.Id)
	w.Must(err)
	checkModes(artifacts, "sub=755 sub/b.sh=644 ")

	w.checkContains(run(4, "job", "download", id, "got", `sub\*.sh`), bundle.SlashAdvice)
	w.checkContains(run(2, "job", "download", id, "got", `!sub\*.sh`), bundle.SlashAdvice)
	w.checkContains(run(2, "submit", "--pool=win", "--artifact", ".", "--artifact", `!sub\*`, "--", "x"), bundle.SlashAdvice)
	w.checkContains(run(2, "submit", "--pool=win", "--cache", "%USERPROFILE%/.m2", "--", "x"), "~/ stands for")

	w.startLinuxWorker("l1")
	code, out := w.runWindows("submit", "--connect", "ci.cap", "--pool=linux", "--upload",
		"tree", "--dir", `s\t`, "--artifact", "*", "--download", "names", "--",
		"sh", "-ec", "./b.sh; touch log-12:00.txt Makefile makefile")
	w.checkContains(out, `"log-12:00.txt"`, `'!log-12:00.txt' '!makefile'`)
	if code == 0 || strings.Contains(out, "try again") {
		w.Errorf("exit code %d:\n%s", code, out)
	}
}
