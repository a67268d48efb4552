package upload

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/internal/gitaddress"
)

// Builds read the address of origin, for a version string or a link. The job gets it as it is written in the user's
// configuration: url.X.insteadOf is not applied, since it is the usual place for a token.

// noPushAddress makes git push fail. The job lacks most branches and tags, so --mirror or --prune would delete them.
const noPushAddress = "a-weir-job-cannot-push-to-origin"

// refuseLocalFetch stands for git-upload-pack. On the worker, a path of the user's could lead to another repository.
const refuseLocalFetch = "echo 'weir: origin is a directory on the machine that has sent this job' >&2; false"

// The job has none of the user's credentials, and a build that tries git fetch must not stop to ask for them. Both
// settings give way to what the job has set up for itself.
const (
	// refuseLogin is the last credential helper for origin.
	refuseLogin = "!refuse() { test $1 != get || env | grep -Eq '^GIT_(ASKPASS=|CONFIG.*credential)' || git config core.askPass >/dev/null || " +
		"{ echo 'weir: origin wants a login, and a job has none of yours' >&2; echo quit=1; }; }; refuse"
	// sshWithoutQuestions is for the whole repository, since git has no such setting for one remote.
	sshWithoutQuestions = `run() { own=$(git config --includes --global core.sshCommand || git config --includes --system core.sshCommand); ` +
		`[ -z "$GIT_SSH" ] || : "${own:=\"\$GIT_SSH\"}"; eval "${own:-ssh -o BatchMode=yes}" '"$@"'; }; run`
)

// formatOrigin returns the last lines of the section [remote "origin"], and the sections that belong to it. The
// addresses have passed removeLogin.
func formatOrigin(addresses []string) (lines string) {
	if len(addresses) == 0 {
		return ""
	}
	for _, address := range addresses {
		lines += fmt.Sprintf("\turl = \"%s\"\n", escapeConfigValue(address))
	}
	lines += "\tpushurl = " + noPushAddress + "\n"
	switch first := addresses[0]; { // git fetches from that one
	case isLocalAddress(first):
		return lines + "\tuploadpack = \"" + refuseLocalFetch + "\"\n"
	case strings.HasPrefix(first, "http://"), strings.HasPrefix(first, "https://"):
		return lines + fmt.Sprintf("[credential \"%s\"]\n\thelper = \"%s\"\n", escapeConfigValue(first), refuseLogin)
	}
	return lines + "[core]\n\tsshCommand = \"" + escapeConfigValue(sshWithoutQuestions) + "\"\n"
}

var escapeConfigValue = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", `\n`).Replace

// isLocalAddress reports whether git takes an address for a directory.
func isLocalAddress(address string) bool {
	host, _, hasColon := strings.Cut(address, ":")
	return !hasColon || strings.Contains(host, "/") || filepath.VolumeName(address) != "" || strings.HasPrefix(address, "file:///")
}

// removeLogin returns an address without its user, password, query and fragment. Only ssh's user "git" stays, which
// names nobody. It returns "" if it cannot tell where a secret might be, as in the argument of a remote helper.
func removeLogin(address string) string {
	if isLocalAddress(address) && !strings.Contains(address, "@") {
		return address
	}
	scheme, rest, isURL := strings.Cut(address, "://")
	prefix, hostEnd := scheme+"://", "/?#"
	if !isURL { // USER@HOST:PATH
		prefix, rest, hostEnd = "", address, ":"
	}
	authority := rest
	if end := strings.IndexAny(rest, hostEnd); end >= 0 {
		authority = rest[:end]
	}
	login := authority[:strings.LastIndex(authority, "@")+1]
	rest = rest[len(login):]
	if strings.Contains(rest, "@") { // it may end a password that has a slash
		return ""
	}
	if query := strings.IndexAny(rest, "?#"); query >= 0 {
		rest = rest[:query]
	}
	isSSH := !isURL || strings.Contains(scheme, "ssh")
	if isSSH && login == "git@" {
		prefix += login
	}
	if _, err := gitaddress.Parse(prefix + rest); err != nil {
		return ""
	}
	return prefix + rest
}
