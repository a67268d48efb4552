package cli

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

var (
	lineOfItsOwn = regexp.MustCompile("(?m)^ *weir ([^\n]*)")
	inQuotes     = regexp.MustCompile("[`']weir ([^`'\n]*)[`']")
	longFlag     = regexp.MustCompile(`(?:^|\s)--([a-z][a-z0-9-]*)`)
)

// Every weir command in the documents and examples exists, and accepts the flags and the number of
// arguments that are shown.
func TestDocumentedCommands(t *testing.T) {
	found := 0
	isChecked := map[string]bool{}
	err := filepath.WalkDir("..", func(path string, entry fs.DirEntry, err error) error {
		document := strings.HasSuffix(path, ".md")
		if err != nil || entry.IsDir() || (!document && !strings.HasPrefix(path, "../examples/")) {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for i, part := range strings.Split(strings.ReplaceAll(string(text), "\\\n", " "), "```") {
			commands := inQuotes.FindAllStringSubmatch(part, -1)
			// In an example file or a code block, a whole line can be a command too.
			if !document || i%2 == 1 {
				commands = append(commands, lineOfItsOwn.FindAllStringSubmatch(part, -1)...)
			}
			for _, m := range commands {
				for _, line := range expandAlternatives(m[1]) {
					found++
					if isChecked[line] {
						continue
					}
					isChecked[line] = true
					if err := checkCommandExists(line); err != nil {
						t.Errorf("%s: weir %s: %v", path, line, err)
					}
				}
			}
		}
		return nil
	})
	if err != nil || found < 100 {
		t.Errorf("%d commands, %v", found, err)
	}
}

var (
	template  = regexp.MustCompile(`\{\{.*?\}\}`)
	shellRest = regexp.MustCompile(` +(#|&&|>|\|) .*| *\.\.\.`)
)

// expandAlternatives returns one command line for each alternative in words such as a|b|c. It
// removes shell syntax first.
func expandAlternatives(line string) []string {
	lines := []string{""}
	for word := range strings.FieldsSeq(shellRest.ReplaceAllString(template.ReplaceAllString(line, "X"), "")) {
		var next []string
		for one := range strings.SplitSeq(word, "|") {
			for _, l := range lines {
				next = append(next, strings.TrimSpace(l+" "+one))
			}
		}
		lines = next
	}
	return lines
}

// checkCommandExists returns an error if weir would not accept a command line. A line that only
// mentions a command or a flag may omit the arguments.
func checkCommandExists(line string) error {
	root := newRoot(&cmdenv.Env{Stdout: io.Discard, Stderr: io.Discard})
	root.InitDefaultCompletionCmd()
	c, args, err := root.Find(strings.Fields(line))
	if err != nil {
		return err
	}
	c.InitDefaultHelpFlag()
	c.InitDefaultVersionFlag()
	own, _, _ := strings.Cut(strings.Join(args, " "), " -- ")
	for _, m := range longFlag.FindAllStringSubmatch(own, -1) {
		if c.Flag(m[1]) == nil {
			return fmt.Errorf("there is no --%s", m[1])
		}
	}
	if c.ParseFlags(args) != nil || c.Flags().NArg() == 0 {
		return nil
	}
	return c.ValidateArgs(c.Flags().Args())
}
