package submit

import (
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
	"github.com/weirbuild/weir/proto/capability"
)

// listSecretFiles returns the files of --secret, and those of the capability and the identity token.
func (o *Options) listSecretFiles(e *cmdenv.Env) (files []treesync.SecretFile) {
	for _, text := range o.secrets.Files {
		if id, file, ok := strings.Cut(text, ":"); ok && file != "-" {
			files = append(files, treesync.SecretFile{Path: file, Holds: "the secret " + id})
		}
	}
	source := findCapabilitySource(e)
	if _, err := capability.Parse(source); err != nil && source != "" {
		files = append(files, treesync.SecretFile{Path: strings.TrimPrefix(source, "@"), Holds: "your capability"})
	}
	if file := cmdenv.IdentityFile(); file != "" {
		files = append(files, treesync.SecretFile{Path: file, Holds: "your identity token"})
	}
	return files
}

// findCapabilitySource returns the capability or the name of its file, or "" if the user has given none.
func findCapabilitySource(e *cmdenv.Env) string {
	text, _ := e.FindCapability()
	return strings.TrimSpace(text)
}
