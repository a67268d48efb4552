package bundle

import (
	"errors"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// SlashAdvice is the hint shown to a user whose pattern has a backslash.
const SlashAdvice = "separate directories with /, also on Windows"

// CheckWindowsPattern refuses an exclusion that contains a backslash. A Windows user means it as a
// path separator, but in a pattern it is an escape, so the files would silently not be excluded.
func CheckWindowsPattern(text string) error {
	if strings.HasPrefix(text, "!") && strings.Contains(text, `\`) {
		return fmt.Errorf("pattern %q has a backslash: %s", text, SlashAdvice)
	}
	return nil
}

var windowsVariable = lazyregexp.New(`%[A-Za-z_][\w()]*%`)

// CheckWindowsCache refuses a cache path with a %VARIABLE%, a backslash or a drive, which would not
// mean what a Windows user expects. The error's text continues a sentence that begins with the
// path.
func CheckWindowsCache(name string) error {
	switch {
	case windowsVariable.MatchString(name):
		return errors.New("has a variable, which weir does not expand: " +
			"~/ stands for the job's %USERPROFILE%, as in ~/.m2 or ~/AppData/Local/NAME")
	case strings.ContainsAny(name, `\:`):
		return errors.New("has a backslash or a drive: use ~/PATH or a path in the working directory, with / between directories")
	}
	return nil
}
