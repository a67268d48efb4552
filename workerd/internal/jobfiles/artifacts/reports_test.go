package artifacts

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/failure"
)

func TestSummaryOfReportsHasNoSecret(t *testing.T) {
	failed := func(name, message, body string) string {
		return fmt.Sprintf(`<testsuite><testcase name="%s"><failure message="%s">%s</failure></testcase></testsuite>`, name, message, body)
	}
	secrets := [][]byte{[]byte("hunter2&Zq81\n"), []byte("{\n\tkey:  \tspaced\n}"), []byte("s3cret")}
	for name, c := range map[string]struct {
		report    string
		hasSecret bool
	}{
		"in the message":        {failed("a", "401 for hunter2&amp;Zq81", ""), true},
		"in the name":           {failed("a[hunter2&#38;Zq81]", "no", ""), true},
		"in the body":           {failed("a", "", "<![CDATA[hunter2&Zq81]]>"), true},
		"coloured":              {failed("a", "hunter&#27;[31m2&#27;[m&amp;Zq81", ""), true},
		"with other spaces":     {failed("a", "key:  \tspaced", ""), true},
		"cut off":               {failed("a", strings.Repeat("x", 290)+"hunter2&amp;Zq81", ""), true},
		"in the XML's error":    {"<testsuite><s3cret></testsuite>", true},
		"only where none looks": {failed("a", "no", "s3cret"), false},
		"only like a beginning": {failed("a", "no hunter", ""), false},
	} {
		dir := t.TempDir()
		testenv.Must(t, os.WriteFile(filepath.Join(dir, "a.xml"), []byte(failed("plain", "no", "")), 0o600))
		testenv.Must(t, os.WriteFile(filepath.Join(dir, "b.xml"), []byte(c.report), 0o600))
		x := &packer{Request: Request{Secrets: secrets}, Packed: &Packed{Content: packDirectory(t, dir)}}
		x.markSecretReports(t.Context())
		reader, err := bundle.NewReader(x.Content.Manifest, x.Content.ReadPiece)
		testenv.Must(t, err)
		summary, err := failure.ReadReports(t.Context(), reader)
		testenv.Must(t, err)
		isListed := strings.Contains(fmt.Sprint(summary), "plain")
		if isListed == c.hasSecret || summary.Failed == 0 || strings.Contains(summary.Problem, "s3cret") ||
			strings.Contains(x.SecretNote, `is in "b.xml",`) != c.hasSecret {
			t.Errorf("%s: the summary is %+v, and the note %q", name, summary, x.SecretNote)
		}
	}
}

func packDirectory(t *testing.T, dir string) *bundle.Packed {
	root, err := os.OpenRoot(dir)
	testenv.Must(t, err)
	defer root.Close()
	scratch, err := os.Create(filepath.Join(t.TempDir(), "scratch"))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = scratch.Close() })
	selection, err := bundle.Match(root, []string{"*.xml"}, bundle.Limits{})
	testenv.Must(t, err)
	packed, err := bundle.Pack(t.Context(), root, selection, scratch, bundle.PackOptions{})
	testenv.Must(t, err)
	return packed
}
