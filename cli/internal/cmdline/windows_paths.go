package cmdline

import (
	"fmt"
	"runtime"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

const quotingAdvice = "in double quotes, a backslash begins an escape: put a Windows path in single quotes"

var (
	quotedDrive = lazyregexp.New(`"[A-Za-z]:\\`)
	// escapedChar matches the characters that YAML produces from escapes such as \t, \n, \_ and \L.
	escapedChar  = lazyregexp.New(`[\p{Cc}\x{a0}\x{2028}\x{2029}]`)
	escapedDrive = lazyregexp.New(`^[A-Za-z]:(\\.*)?` + escapedChar.String())
)

// explainBackslash adds advice on quoting to a YAML parse error, if a Windows path may have caused
// the error.
func explainBackslash(err error, text string) error {
	if strings.Contains(err.Error(), "escape") || strings.Contains(err.Error(), "hexdecimal") || quotedDrive.MatchString(text) {
		return fmt.Errorf("%w; %s", err, quotingAdvice)
	}
	return err
}

// checkQuotedPath refuses a Windows path whose backslashes YAML has read as escapes, such as
// "C:\temp\new".
func checkQuotedPath(key string, value *yaml.Node) error {
	isFreeText := key == "env" || key == "service-env" || key == "service-arg"
	if value.Style&yaml.DoubleQuotedStyle != 0 && !isFreeText &&
		(escapedDrive.MatchString(value.Value) || (runtime.GOOS == "windows" && escapedChar.MatchString(value.Value))) {
		return fmt.Errorf("key %q has a control character in %q; %s", key, value.Value, quotingAdvice)
	}
	return nil
}
