package gitexport

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitaddress"
)

// Builds read the URL of the remote origin, for a version string or a link. The job gets the URL as
// it is written in the user's configuration. url.X.insteadOf is not applied, because that setting
// often contains a token.

// noPushAddress is an invalid push URL that makes git push fail in a job. The job lacks most
// branches and tags, so a push with --mirror or --prune would delete them from origin.
const noPushAddress = "a-weir-job-cannot-push-to-origin"

// refuseLocalFetch replaces git-upload-pack if origin is a local path. On the worker, the same path
// could lead to a different repository.
const refuseLocalFetch = "echo 'weir: origin is a directory on the machine that has sent this job' >&2; false"

// The job has none of the user's credentials, and a build that runs git fetch must not hang at a
// login prompt. Both settings below defer to any credentials or ssh command that the job has
// configured itself.
const (
	// refuseLogin is the last credential helper for origin. It makes git give up instead of
	// prompting.
	refuseLogin = "!refuse() { test $1 != get || env | grep -Eq '^GIT_(ASKPASS=|CONFIG.*credential)' || git config core.askPass >/dev/null || " +
		"{ echo 'weir: origin wants a login, and a job has none of yours' >&2; echo quit=1; }; }; refuse"
	// sshWithoutQuestions is a core.sshCommand that runs ssh in batch mode. It applies to the whole
	// repository, because git has no such setting for a single remote.
	sshWithoutQuestions = `run() { own=$(git config --includes --global core.sshCommand || git config --includes --system core.sshCommand); ` +
		`[ -z "$GIT_SSH" ] || : "${own:=\"\$GIT_SSH\"}"; eval "${own:-ssh -o BatchMode=yes}" '"$@"'; }; run`
)

// formatOrigin returns git configuration text: the last lines of the section [remote "origin"], and
// related sections. The addresses must have been cleaned with gitaddress.RemoveLogin.
func formatOrigin(addresses []string) (lines string) {
	if len(addresses) == 0 {
		return ""
	}
	for _, address := range addresses {
		lines += fmt.Sprintf("\turl = \"%s\"\n", escapeConfigValue(address))
	}
	lines += "\tpushurl = " + noPushAddress + "\n"
	switch first := addresses[0]; { // git fetches from the first address
	case gitaddress.IsLocal(first):
		return lines + "\tuploadpack = \"" + refuseLocalFetch + "\"\n"
	case strings.HasPrefix(first, "http://"), strings.HasPrefix(first, "https://"):
		return lines + fmt.Sprintf("[credential \"%s\"]\n\thelper = \"%s\"\n", escapeConfigValue(first), refuseLogin)
	}
	return lines + "[core]\n\tsshCommand = \"" + escapeConfigValue(sshWithoutQuestions) + "\"\n"
}

var escapeConfigValue = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", `\n`).Replace
