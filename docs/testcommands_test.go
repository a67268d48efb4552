package docs

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
)

// ownTestCommand matches go test for one of weir's packages, with the word before it.
var ownTestCommand = regexp.MustCompile("([^\\s`]+ )?go test [^`\n]*\\./(cli|fsm|internal|proto|raftnode|scheduler|workerd)\\b[^`\n]*")

// Without the variable, a command would skip the slow tests and benchmarks that it names, and still print "ok".
func TestTestCommandsChooseTheFullForm(t *testing.T) {
	for name := range readPages(t) {
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			t.Fatal(err)
		}
		for _, command := range ownTestCommand.FindAllString(string(text), -1) {
			if !strings.HasPrefix(command, "WEIR_TEST_") && !strings.Contains(command, "go test -c ") {
				t.Errorf("%s: put WEIR_TEST_SLOW=1 before %q", name, command)
			}
		}
	}
}
