package failure

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/weirbuild/weir/proto/pb"
)

func specOf(repository, dir string) *pb.JobSpec {
	return &pb.JobSpec{Git: &pb.GitContext{Url: repository}, Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Dir: dir}}}
}

func TestRepositoryFileOfGoTestHasItsDirectory(t *testing.T) {
	for samples, want := range map[string]string{
		"go-packages go-json gotestsum gotestsum-testname go-panic go-timeout": "cart/cart_test.go",
		"go-json-panic gotestsum-panic":                                        "zed/zed_test.go",
		"go-json-build gotestsum-build":                                        "broken/a.go",
	} {
		for name := range strings.FieldsSeq(samples) {
			if have := findIn(readSample(t, name+".log")).RepositoryFile(specOf("https://git.example.org/team/shop.git", ""), nil); have != want {
				t.Errorf("%s: have %q, want %q", name, have, want)
			}
		}
	}
}

func TestRepositoryFileFindsTheGoModule(t *testing.T) {
	checkout := fstest.MapFS{"a_test.go": {}, "cart/a_test.go": {}, "server/db/a_test.go": {}}
	for _, c := range []struct {
		importPath, repository, dir string
		checkout                    fs.FS
		before, want                string
	}{
		{"example.org/other/cart", "", "", checkout, "", "cart/a_test.go"},
		{"example.org/other", "", "", checkout, "", "a_test.go"},
		{"example.org/other/db", "", "server", checkout, "", "server/db/a_test.go"},
		{"example.org/other/db", "", "", checkout, "make: Entering directory '/w/checkout/server'\n", "server/db/a_test.go"},
		{"github.com/shop/shop/v2/cart", "git@github.com:shop/Shop.git", "", nil, "", "cart/a_test.go"},
		{"github.com/team/shop/cart", "https://github.com/team/shop", "", nil, "make: Entering directory '/w/checkout'\n", "cart/a_test.go"},
		{"github.com/team/shop/server/db", "https://github.com/team/shop", "server", nil, "", "server/db/a_test.go"},
		{"github.com/team/other", "https://github.com/team/shop", "", nil, "", "a_test.go"},
		{"app/db", "https://github.com/team/shop", "server", nil, "", "server/db/a_test.go"},
		{"example.org/other/cart", "https://github.com/team/shop", "", nil, "", ""},
	} {
		log := c.before + "--- FAIL: TestA (0.00s)\n    a_test.go:5: no\nFAIL\nFAIL\t" + c.importPath + "\t0.1s\n"
		if have := findIn(log).RepositoryFile(specOf(c.repository, c.dir), c.checkout); have != c.want {
			t.Errorf("%s in %q: have %q, want %q", c.importPath, c.dir, have, c.want)
		}
	}
}

func TestFinderSeparatesThePackagesOfGoEvents(t *testing.T) {
	var failing, passing []string
	for line := range strings.Lines(readSample(t, "go-json.log")) {
		if strings.Contains(line, "shop/cart") {
			failing = append(failing, line)
		} else {
			passing = append(passing, line)
		}
	}
	for i := range failing {
		// leave out the last event, as if the job was stopped before the result
		log := slices.Concat(failing[:i], passing, failing[i:len(failing)-1])
		e := findIn(strings.Join(log, ""))
		if text := strings.Join(e.Texts(), "\n"); !strings.Contains(log[e.Line-1], "want 243") || strings.Contains(text, "zed") {
			t.Errorf("after %d events: line %d:\n%s", i, e.Line, text)
		}
	}
}

func TestFinderKeepsLittleOfGoEvents(t *testing.T) {
	var f Finder
	for i := range 50_000 {
		fmt.Fprintf(&f, `{"Action":"output","Package":"p%d","Test":"Test%d","Output":"=== RUN   Test%[2]d/a\n"}`+"\n", i%500, i)
	}
	if len(f.goEvents.packages) > maxGoPackages+1 || f.goEvents.bytes > maxGoOutput {
		t.Errorf("%d packages and %d bytes are kept", len(f.goEvents.packages), f.goEvents.bytes)
	}
	if e := f.Excerpt(); e.IsError || e.Lines[lastLines-1].Text != "=== RUN   Test49999/a" {
		t.Errorf("%+v", e)
	}
}
