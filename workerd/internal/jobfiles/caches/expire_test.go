package caches

import (
	"os"
	"path"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestExpiredOutputsLeaveTheRecordsOfCMakeAndNinja(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	testenv.Must(t, err)
	defer root.Close()
	formatLog := func(outputs string) (log string) {
		for output := range strings.FieldsSeq(outputs) {
			log += "0\t1\t2\t" + output + "\thash\n"
		}
		return "# ninja log v5\n" + log
	}
	isExpired := map[string]bool{
		"Makefile": false, "debug/CMakeCache.txt": false, "debug/build.ninja": true, "debug/gen/version.h": true, "debug/version.h": false,
		"release/CMakeCache.txt": false, "release/Makefile": false, "debug/.ninja_log": false,
	}
	log := formatLog("build.ninja gen/version.h version.h /job/out/debug/gen/version.h out/debug/gen/version.h")
	for name := range isExpired {
		testenv.Must(t, root.MkdirAll(path.Dir(name), 0o755))
		testenv.Must(t, root.WriteFile(name, []byte(log), 0o644))
	}
	testenv.Must(t, expireOutputs(root, "out", []string{"debug/.ninja_log"}, []string{"debug/gen/version.h"}))
	for name, want := range isExpired {
		info, err := root.Stat(name)
		testenv.Must(t, err)
		if info.ModTime().Equal(emptyCacheTime) != want {
			t.Errorf("%s has the time %v", name, info.ModTime())
		}
	}
	if got, _ := root.ReadFile("debug/.ninja_log"); string(got) != formatLog("version.h") {
		t.Errorf("ninja's log is\n%s", got)
	}
}
