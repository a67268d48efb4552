package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/shellquote"
)

// findBadLines is a sed script for a file of variables. It prints the number of each line that is no
// assignment, or has a comment after its value. It never prints a value. It skips continued lines, and the
// further lines of a quoted value. It prints unclosedQuote if the file ends within quotes, or if they end at
// what was meant to open the quotes of a later value.
const findBadLines = `/^[[:space:]]*([#;]|$)/d
/^[[:space:]]*[A-Za-z_][A-Za-z0-9_]*[[:space:]]*=/!{=;d;}
/^[^=]*=[[:space:]]*("[^"]*"|'[^']*'|[^"']*)[[:space:]]+#/=
:more
/^[^=]*=[[:space:]]*("([^"\\]|\\.)*|'[^']*)$/{
$b unclosed
N;b more
}
/\\$/{N;b more
}
/^[^=]*=[[:space:]]*("[^"]*\n[A-Za-z0-9_]+="|'[^']*\n[A-Za-z0-9_]+=')[^[:space:]]/!d
:unclosed
s/.*/` + unclosedQuote + `/p`

const unclosedQuote = "quote"

// CheckEnvFiles returns a warning for each file of variables with lines that systemd would ignore or misread.
func CheckEnvFiles(shell Shell) (warnings []string, err error) {
	for _, file := range []string{nodeEnvFile, backupEnvFile} {
		numbers, err := shell(fmt.Sprintf("[ ! -r %[1]s ] || LC_ALL=C sed -nE %[2]s %[1]s", file, shellquote.Word(findBadLines)))
		if err != nil {
			return nil, err
		}
		if strings.Contains(numbers, unclosedQuote) {
			warnings = append(warnings, fmt.Sprintf("%s has an unclosed quote, "+
				"so systemd takes the following lines for part of a value: close it", file))
		}
		lines := strings.Fields(strings.ReplaceAll(numbers, unclosedQuote, ""))
		if len(lines) > 0 {
			warnings = append(warnings, fmt.Sprintf("systemd ignores or misreads line %s of %s: "+
				"write NAME=VALUE, without export or a comment after it",
				strings.Join(lines, ", "), file))
		}
	}
	return warnings, nil
}

// protectEnvFile leaves a file of variables to its owner alone. Call it before opening a directory above the
// file. The services lose nothing, since systemd reads the file for them.
func (m Machine) protectEnvFile(file string) error {
	info, err := os.Stat(m.underRoot(file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || info.Mode()&0o077 == 0 {
		return err
	}
	m.Notify("made %s readable only by its owner", file)
	return os.Chmod(m.underRoot(file), info.Mode()&^0o077)
}

// assignmentComplaint matches systemd's complaints about a variable, which repeat its value.
var assignmentComplaint = lazyregexp.New(`(?i)(invalid (?:environment assignment|UTF-8|syntax, ignoring)|failed to resolve (?:unit )?specifiers in).*`)

// hideAssignments removes the values of variables from the lines of a service's journal.
func hideAssignments(lines string) string {
	return assignmentComplaint.ReplaceAllString(lines, "$1 (not shown, since it may hold a secret)")
}
