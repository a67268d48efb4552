package setup

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/lazyregexp"
	"github.com/weirbuild/weir/internal/shellquote"
)

// findBadLines is a sed script for a file of variables. It prints the number of each line that is no
// assignment, or has a comment after its value. It never prints a value. It skips continued lines, and the
// further lines of a quoted value.
const findBadLines = `/^[[:space:]]*([#;]|$)/d
/^[[:space:]]*[A-Za-z_][A-Za-z0-9_]*[[:space:]]*=/!{=;d;}
/^[^=]*=[[:space:]]*("[^"]*"|'[^']*'|[^"']*)[[:space:]]+#/=
:more
/\\$|^[^=]*=[[:space:]]*("[^"]*|'[^']*)$/{N;b more
}`

// CheckEnvFiles returns a warning for each file of variables with lines that systemd would ignore or misread.
func CheckEnvFiles(shell Shell) (warnings []string, err error) {
	for _, file := range []string{nodeEnvFile, backupEnvFile} {
		numbers, err := shell(fmt.Sprintf("[ ! -r %[1]s ] || LC_ALL=C sed -nE %[2]s %[1]s", file, shellquote.Word(findBadLines)))
		if err != nil {
			return nil, err
		}
		if numbers != "" {
			warnings = append(warnings, fmt.Sprintf("systemd ignores or misreads line %s of %s: write NAME=VALUE, without export or a comment after it",
				strings.Join(strings.Fields(numbers), ", "), file))
		}
	}
	return warnings, nil
}

// assignmentComplaint matches systemd's complaints about a variable, which repeat its value.
var assignmentComplaint = lazyregexp.New(`(?i)(invalid (?:environment assignment|UTF-8|syntax, ignoring)|failed to resolve (?:unit )?specifiers in).*`)

// hideAssignments removes the values of variables from the lines of a service's journal.
func hideAssignments(lines string) string {
	return assignmentComplaint.ReplaceAllString(lines, "$1 (not shown, since it may hold a secret)")
}
