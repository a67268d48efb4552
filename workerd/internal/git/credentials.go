package git

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// These patterns follow git's own parsing of a line, which is far more lenient than a URL parser: the
// login ends at the first @, and the user at the first colon.
var (
	usableLogin = lazyregexp.New(`^[A-Za-z][A-Za-z0-9+.-]*://[^:@/?#]*:[^@/?#]*@[^@/?#\s]*([/?#].*)?$`)
	// lineWithPassword matches any line with a password.
	lineWithPassword = lazyregexp.New(`://.*:.*@`)
)

const loginForm = "https://USER:PASSWORD@HOST, with %40 for @, %2F for /, " +
	"%3F for ? and %23 for # in the user and the password, in UTF-8 with Unix line ends"

// checkCredentials checks a file in the format of git-credential-store. Git silently skips lines
// that it cannot use. Such a line is an error if it has a password or if no line is usable, and
// otherwise causes a warning. No message quotes a line, since it may contain a password.
func checkCredentials(file string, log hclog.Logger) error {
	text, err := mtls.ReadSecret(file)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read git credentials: %w", err) // not a misconfiguration: a disk may be mounted later
	}
	if err != nil {
		return misconfig.Errorf("read git credentials: %w", err)
	}
	if !filepath.IsAbs(file) {
		return misconfig.Errorf("--git-credentials %s: want an absolute path", file)
	}
	refuse := func(line int) error {
		return misconfig.Errorf("read git credentials: git cannot use line %d of %s: write %s", line, file, loginForm)
	}
	usable := false
	skipped := []int(nil)
	for i, line := range strings.Split(string(text), "\n") {
		switch content := strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")); {
		case content == "", strings.HasPrefix(content, "#"):
		case usableLogin.MatchString(line):
			usable = true
		case lineWithPassword.MatchString(line):
			return refuse(i + 1)
		default:
			skipped = append(skipped, i+1)
		}
	}
	if len(skipped) > 0 && !usable {
		return refuse(skipped[0])
	}
	if len(skipped) > 0 {
		log.Warn("git skips lines of the credentials file that are not of the form https://USER:PASSWORD@HOST", "file", file, "lines", skipped)
	}
	return nil
}

// credentialHelper returns the setting that makes git read credentials with git credential-store, so
// no argument or variable contains a secret. The helper cannot store or erase credentials.
func credentialHelper(file string) string {
	return `credential.helper=!f() { test "$1" = get && rm -f ${` + publicMarkVariable + `:+"$` + publicMarkVariable + `"} && ` +
		`git credential-store --file=` + shellquote.Word(file) + ` get; }; f`
}
