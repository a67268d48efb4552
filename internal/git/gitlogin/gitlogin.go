// Package gitlogin reads the credentials that a job brings for its git server. The command line and
// workers share it, so a mistake is found before the job is submitted. Its errors never quote credentials.
package gitlogin

import (
	"encoding/base64"
	"errors"
	"strings"
	"unicode"

	"golang.org/x/crypto/ssh"

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/internal/text/textfile"
)

// Login is a user and password for HTTP, or a key for ssh.
type Login struct {
	User, Password string
	Key            string // private ssh key, in the form that ssh expects in a file
}

// tokenUser is the user name for credentials that consist only of a token. GitHub requires this
// name, and GitLab and Gitea accept any.
const tokenUser = "x-access-token"

// Parse reads TOKEN, USER:PASSWORD or a private ssh key, and checks that it suits the repository's address.
func Parse(secret []byte, repository string) (Login, error) {
	address, err := gitaddress.Parse(repository)
	if err != nil {
		return Login{}, err
	}
	// Editors and the variables of CI systems change line ends, and ssh then refuses the key.
	text := strings.Trim(strings.ReplaceAll(textfile.String(secret), "\r\n", "\n"), "\r\n")
	isKey := strings.HasPrefix(strings.TrimSpace(text), "-----BEGIN ")
	switch {
	case strings.TrimSpace(text) == "":
		return Login{}, errors.New("the git credentials are empty")
	case address.Transport == "git":
		return Login{}, errors.New("git:// takes no credentials: use an https or ssh address")
	case address.Transport == "ssh":
		return parseKey(strings.TrimSpace(text) + "\n")
	case isKey:
		return Login{}, errors.New("the git credentials are an ssh key, but the repository's address is for HTTP: " +
			"use its ssh address, or give a token")
	case strings.ContainsFunc(text, unicode.IsControl), strings.HasPrefix(text, "https://"), strings.HasPrefix(text, "http://"):
		return Login{}, errors.New("the git credentials are not one line of the form TOKEN or USER:PASSWORD")
	}
	if user, password, ok := strings.Cut(text, ":"); ok {
		return Login{User: user, Password: password}, nil
	}
	return Login{User: tokenUser, Password: strings.TrimSpace(text)}, nil
}

func parseKey(text string) (Login, error) {
	_, err := ssh.ParseRawPrivateKey([]byte(text))
	if _, locked := errors.AsType[*ssh.PassphraseMissingError](err); locked {
		return Login{}, errors.New("the ssh key in the git credentials has a passphrase: give one without")
	}
	if err != nil {
		return Login{}, errors.New("the repository's address is for ssh, " +
			"but the git credentials are not a private ssh key: give one, or use the https address")
	}
	return Login{Key: text}, nil
}

// Forms returns the forms in which a server or a program may print the credentials, other than the
// text that was given: the bare password or token, and the base64 of HTTP basic authentication.
func (l Login) Forms() (forms [][]byte) {
	if l.Key != "" || l.User+l.Password == "" {
		return nil
	}
	secret := l.Password
	if secret == "" || secret == "x-oauth-basic" { // the user is a token
		secret = l.User
	}
	return [][]byte{[]byte(secret), base64.StdEncoding.AppendEncode(nil, []byte(l.User+":"+l.Password))}
}
