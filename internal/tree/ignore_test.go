package tree

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestIgnoreRulesAgreeWithGit(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	testenv.Must(t, err)
	defer root.Close()
	runGit := func(args ...string) string {
		cmd := exec.Command("git", append([]string{"-c", "core.excludesFile=", "-c", "core.ignoreCase=false", "-C", root.Name()}, args...)...)
		out, err := cmd.Output()
		testenv.Must(t, err)
		return string(out)
	}
	runGit("init", "--quiet", "--template=")
	var names []string
	for _, dir := range []string{".", "a", "b", "a/a", "a/b", "b/a/b"} {
		for _, base := range []string{"x", "x.o", ".y", "{x}", "#x", "!x", "x1", "x y"} {
			names = append(names, path.Join(dir, base))
			testenv.Must(t, errors.Join(root.MkdirAll(dir, 0o755), root.WriteFile(path.Join(dir, base), nil, 0o644)))
		}
	}
	parts := []string{"a", "b", "x", "*", "**", "*.o", "?", "[a-b]", "[!a]", "{x}", "{a,b}", `\#x`, "#x", `\!x`, "x[[:digit:]]", "x*", ".*", "x y", "x  "}
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	for range 200 {
		var rules [2]*IgnoreRules
		var texts [2]string
		for i, prefix := range []string{"", "a/"} {
			for range random.IntN(4) {
				texts[i] += pick("", "", "!") + pick("", "", "/") + pick(parts...) + pick("", "", "/"+pick(parts...),
					"/**/"+pick(parts...)) + pick("", "", "/") + pick("\n", "\r\n")
			}
			testenv.Must(t, root.WriteFile(prefix+".gitignore", []byte(texts[i]), fs.ModePerm))
			rules[i] = ParseIgnoreRules([]byte(texts[i]), prefix, rules[0])
		}
		listed := strings.Split(runGit("ls-files", "-z", "--others", "--exclude-standard"), "\x00")
		for _, name := range names {
			if got := rules[1].IsIgnored(name, false); got == slices.Contains(listed, name) {
				t.Fatalf("with %q, %q is ignored: %v; git says otherwise", texts, name, got)
			}
		}
	}
}
