package docs

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
)

var (
	namedTest    = regexp.MustCompile("`(Test\\w+)(?:/([^`]+))?`")
	testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
)

// In the security pages, each row of a table of what somebody cannot do names a test, and all named tests exist.
func TestSecurityPageNamesItsTests(t *testing.T) {
	var text []byte
	for _, name := range []string{"docs/security.md", "docs/reference/security.md"} {
		page, err := fs.ReadFile(repository, name)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, page...)
	}
	promises, inTable := 0, false
	for line := range strings.Lines(string(text)) {
		switch {
		case !strings.HasPrefix(line, "|"):
			inTable = false
		case strings.HasSuffix(line, "| test |\n"):
			inTable = true
		case inTable && !strings.HasPrefix(line, "|---"):
			promises++
			if !namedTest.MatchString(line) {
				t.Errorf("no test is named for: %s", line)
			}
		}
	}
	if promises == 0 {
		t.Fatal("the pages have no table with tests")
	}
	sources := readTestSources(t)
	for _, named := range namedTest.FindAllStringSubmatch(string(text), -1) {
		source, exists := sources[named[1]]
		if !exists || (named[2] != "" && !strings.Contains(source, `"`+named[2]+`"`)) {
			t.Errorf("the pages name %s, which does not exist", named[0])
		}
	}
}

// readTestSources returns, by the name of each test, the text of the files that define it.
func readTestSources(t *testing.T) map[string]string {
	t.Helper()
	sources := map[string]string{}
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && strings.HasPrefix(entry.Name(), "."):
			return fs.SkipDir
		case !strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		for _, match := range testFunction.FindAllSubmatch(text, -1) {
			sources[string(match[1])] += string(text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sources
}
