package logins

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/pem"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Found names a user's logins for people, as in "the ssh key /root/.ssh/id_ed25519".
type Found struct {
	Git        []string // ssh keys, client certificates and Kerberos tickets
	Registries []string
}

// Find looks for the logins of this process's user, who has the given home. It skips what it cannot read,
// so its result is only for warnings and questions, and never decides what a job may use.
func Find(home string) Found {
	return Found{
		Git:        slices.Concat(findSSHKeys(home), findGitSettings(home), findTickets()),
		Registries: findRegistries(home),
	}
}

// maxKeySize is the size in bytes above which a file is no ssh key.
const maxKeySize = 64 << 10

// sshIdentity matches a line of ssh's configuration that gives it a key.
var sshIdentity = lazyregexp.New(`(?im)^[ \t]*(IdentityFile|IdentityAgent|PKCS11Provider)\b`)

// systemSSHDir has ssh's configuration for all users.
var systemSSHDir = "/etc/ssh"

func findSSHKeys(home string) (found []string) {
	dir := filepath.Join(home, ".ssh")
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if file := filepath.Join(dir, entry.Name()); isPrivateKey(file) {
			found = append(found, "the ssh key "+file)
		}
	}
	included, _ := filepath.Glob(filepath.Join(systemSSHDir, "ssh_config.d", "*.conf"))
	for _, file := range append([]string{filepath.Join(dir, "config"), filepath.Join(systemSSHDir, "ssh_config")}, included...) {
		if text, err := os.ReadFile(file); err == nil && sshIdentity.MatchString(string(text)) {
			found = append(found, "the ssh keys that "+file+" names")
		}
	}
	return found
}

func isPrivateKey(file string) bool {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxKeySize {
		return false
	}
	text, _ := os.ReadFile(file)
	block, _ := pem.Decode(text)
	return block != nil && strings.HasSuffix(block.Type, "PRIVATE KEY")
}

// findGitSettings returns the variables and settings with which git logs in to servers.
func findGitSettings(home string) (found []string) {
	for _, name := range []string{"SSH_AUTH_SOCK", "GIT_SSH_COMMAND", "GIT_SSH"} {
		if os.Getenv(name) != "" {
			found = append(found, "the ssh keys of $"+name)
		}
	}
	if os.Getenv("GIT_SSL_CERT") != "" {
		found = append(found, "the client certificate of $GIT_SSL_CERT")
	}
	// Only the names are read, since a value or the address in a name may hold a password.
	names, _ := runProgram(home, "git", "config", "--name-only", "--get-regexp", `^(core\.sshcommand|http\.(.*\.)?sslcert)$`)
	if strings.Contains(names, "core.sshcommand\n") {
		found = append(found, "the ssh keys of git's core.sshCommand")
	}
	if strings.Contains(names, ".sslcert\n") {
		found = append(found, "the client certificate of git's http.sslCert")
	}
	return found
}

// findTickets looks for Kerberos tickets in the default place, which is the only one that the worker's git uses.
func findTickets() []string {
	_, noFile := os.Stat("/tmp/krb5cc_" + strconv.Itoa(os.Getuid()))
	if _, noTicket := runProgram("", "klist", "-s"); noFile != nil && noTicket != nil {
		return nil
	}
	return []string{"a Kerberos ticket"}
}

// programTimeout keeps a program that hangs, as on a dead network mount, from delaying the worker's start.
const programTimeout = 5 * time.Second

// runProgram returns a program's output. It runs outside of any repository.
func runProgram(home, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), programTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = string(filepath.Separator)
	cmd.Env = append(os.Environ(), "HOME="+home)
	cmd.WaitDelay = time.Second
	output, err := cmd.Output()
	return string(output), err
}

// findRegistries reads the first file that exists, of Docker's and then Podman's, as the worker does for a pull.
func findRegistries(home string) (found []string) {
	files := []string{filepath.Join(cmp.Or(os.Getenv("DOCKER_CONFIG"), filepath.Join(home, ".docker")), "config.json"), os.Getenv("REGISTRY_AUTH_FILE")}
	if dir := os.Getenv("XDG_RUNTIME_DIR"); dir != "" {
		files = append(files, filepath.Join(dir, "containers", "auth.json"))
	}
	files = append(files, filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config")), "containers", "auth.json"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		var config struct{ Auths, CredHelpers map[string]json.RawMessage }
		_ = json.Unmarshal(text, &config) // a damaged file gives no login
		registries := slices.AppendSeq(slices.Collect(maps.Keys(config.Auths)), maps.Keys(config.CredHelpers))
		slices.Sort(registries)
		for _, registry := range slices.Compact(registries) {
			found = append(found, "the login for "+registry+" in "+file)
		}
		break
	}
	return found
}
