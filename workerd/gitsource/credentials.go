package gitsource

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// checkCredentials checks a file with lines like SCHEME://USER:PASSWORD@HOST, the format of
// git's own store. Its errors quote no line.
func checkCredentials(file string) error {
	text, err := mtls.ReadSecret(file)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read git credentials: %w", err) // not final: a disk may be mounted later
	}
	if err != nil {
		return misconfig.Errorf("read git credentials: %w", err)
	}
	if !filepath.IsAbs(file) || strings.ContainsAny(file, "'\n") {
		return misconfig.Errorf("--git-credentials: want an absolute path, without quotes")
	}
	for i, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		u, err := url.Parse(line)
		if err == nil && (u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || u.User.Username() == "") {
			err = errors.New("incomplete")
		}
		if err != nil {
			return misconfig.Errorf("read git credentials: line %d of %s is not of the form https://USER:PASSWORD@HOST, in UTF-8 with Unix line ends", i+1, file)
		}
	}
	return nil
}

// helper makes git ask its own program for credentials. The program reads the file, so no
// argument or variable contains a secret. It may not store or erase any.
func helper(file string) string {
	return `credential.helper=!f() { test "$1" = get && git credential-store --file='` + file + `' get; }; f`
}
