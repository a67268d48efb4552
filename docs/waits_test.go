package docs

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
)

// A user finds a wait in the table by the words of its explanation.
func TestTableOfWaitsQuotesTheScheduler(t *testing.T) {
	var code strings.Builder
	for _, pattern := range []string{"scheduler/plan/*.go", "scheduler/internal/leader/*.go"} {
		names, err := fs.Glob(repository, pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			text, err := fs.ReadFile(repository, name)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(name, "_test.go") {
				code.Write(text)
			}
		}
	}
	table, err := fs.ReadFile(repository, "docs/reference/waits.md")
	if err != nil {
		t.Fatal(err)
	}
	quotes := regexp.MustCompile(`"([^"]+)"`).FindAllStringSubmatch(string(table), -1)
	if len(quotes) == 0 {
		t.Fatal("the table quotes nothing")
	}
	for _, quote := range quotes {
		if !strings.Contains(code.String(), quote[1]) {
			t.Errorf("docs/reference/waits.md quotes %s, which no explanation says", quote[0])
		}
	}
}
