package gitaddress

import (
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

var urlWithPassword = lazyregexp.New(`^[^/]*://[^/:]*:[^/]*@`)

// HasPassword reports whether an address is a URL with a password, such as the token of a GitLab job.
func HasPassword(address string) bool { return urlWithPassword.MatchString(address) }

// IsLocal reports whether git treats an address as a local path.
func IsLocal(address string) bool {
	host, _, hasColon := strings.Cut(address, ":")
	namesHost := hasColon && !strings.Contains(host, "/") && filepath.VolumeName(address) == ""
	return !namesHost || strings.HasPrefix(address, "file:///")
}

// RemoveLogin returns an address without its user, password, query and fragment. It keeps only the
// ssh user "git", which identifies nobody. It returns "" if it cannot tell where a secret might be,
// as in the argument of a remote helper.
func RemoveLogin(address string) string {
	if IsLocal(address) && !strings.Contains(address, "@") {
		return address
	}
	scheme, rest, isURL := strings.Cut(address, "://")
	prefix := scheme + "://"
	hostEnd := "/?#"
	if !isURL { // USER@HOST:PATH
		prefix = ""
		rest = address
		hostEnd = ":"
	}
	authority := rest
	if end := strings.IndexAny(rest, hostEnd); end >= 0 {
		authority = rest[:end]
	}
	login := authority[:strings.LastIndex(authority, "@")+1]
	rest = rest[len(login):]
	// A later "@" may be the end of a password that contains a slash.
	if strings.Contains(rest, "@") {
		return ""
	}
	if query := strings.IndexAny(rest, "?#"); query >= 0 {
		rest = rest[:query]
	}
	isSSH := !isURL || strings.Contains(scheme, "ssh")
	if isSSH && login == "git@" {
		prefix += login
	}
	if _, err := Parse(prefix + rest); err != nil {
		return ""
	}
	return prefix + rest
}
