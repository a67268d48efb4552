// Package logline writes the lines about a job's files into its log.
package logline

import (
	"fmt"
	"io"
	"strconv"

	"github.com/weirbuild/weir/internal/bytesize"
)

// Write adds a line to a job's log. It ignores errors, since a broken log fails the attempt
// when its last line is written.
func Write(log io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintf(log, format+"\n", args...)
}

// AfterOutput returns a log for lines that follow a program's output.
func AfterOutput(log io.Writer) io.Writer { return &afterOutput{to: log} }

// afterOutput begins a new line before its first write, since a program's output may lack the last newline.
type afterOutput struct {
	to       io.Writer
	hasBegun bool
}

func (a *afterOutput) Write(p []byte) (int, error) {
	if !a.hasBegun {
		a.hasBegun = true
		Write(a.to, "")
	}
	return a.to.Write(p)
}

// DescribeSize says how much a bundle holds.
func DescribeSize(files, bytes int64) string {
	if files == 1 {
		return "1 file, " + bytesize.Rounded(bytes)
	}
	return fmt.Sprintf("%d files, %s", files, bytesize.Rounded(bytes))
}

// DescribeNames quotes the first name, and counts the others.
func DescribeNames(names []string) string {
	if len(names) == 1 {
		return strconv.Quote(names[0])
	}
	return fmt.Sprintf("%q and %d more", names[0], len(names)-1)
}
