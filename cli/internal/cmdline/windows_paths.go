package cmdline

import (
	"fmt"
	"runtime"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/internal/lazyregexp"
)

const quotingAdvice = "in double quotes, a backslash begins an escape: put a Windows path in single quotes"

var (
	quotedDrive = lazyregexp.New(`"[A-Za-z]:\\`)
	// What YAML makes of \t, \n, \_, \L and the like.
	escapedChar  = lazyregexp.New(`[\p{Cc}\x{a0}\x{2028}\x{2029}]`)
	escapedDrive = lazyregexp.New(`^[A-Za-z]:(\\.*)?` + escapedChar.String())
)

// explainBackslash adds advice to an error about a YAML text, if a Windows path can be its cause.
func explainBackslash(err error, text string) error {
	if strings.Contains(err.Error(), "escape") || strings.Contains(err.Error(), "hexdecimal") || quotedDrive.MatchString(text) {
		return fmt.Errorf("%w; %s", err, quotingAdvice)
	}
	return err
}

// checkQuotedPath refuses a Windows path in which YAML has replaced the backslashes, such as "C:\temp\new".
func checkQuotedPath(key string, value *yaml.Node) error {
	isFreeText := key == "env" || key == "service-env" || key == "service-arg"
	if value.Style&yaml.DoubleQuotedStyle != 0 && !isFreeText &&
		(escapedDrive.MatchString(value.Value) || (runtime.GOOS == "windows" && escapedChar.MatchString(value.Value))) {
		return fmt.Errorf("key %q has a control character in %q; %s", key, value.Value, quotingAdvice)
	}
	return nil
}
