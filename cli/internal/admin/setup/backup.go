package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/scheduler/backup"
)

// The snapshot agent is the service weir-backup, which stores snapshots of the cluster's state as backups. It is
// installed by shell scripts, without running weir on the machine, so that the installation works with any release.
// installAgentConfig is an exception: it writes the agent's configuration from Go, during the set-up of a node.

// BackupService is the snapshot agent that set-up runs beside a node.
var BackupService = Service{"weir-backup", NodeService.account, NodeService.home}

// BackupDir is where the snapshot agent keeps its snapshots.
const BackupDir = backup.NodeDir

// AgentConfig is the name of the snapshot agent's configuration file, below /etc/weir.
const AgentConfig = "backup/agent.yaml"

const (
	backupConfigDir = configDir + "/backup"
	backupConfig    = configDir + "/" + AgentConfig
	backupEnvFile   = backupConfigDir + "/agent.env"
	backupCap       = backupConfigDir + "/agent.cap"
	backupUnit      = "/etc/systemd/system/weir-backup.service"
)

const backupSettings = `# From weir setup. The keys are the flags of weir snapshot agent; see its --help.

connect: ` + backupCap + `
to: ` + BackupDir + `
every: 1h
keep: 24
metrics-listen: ""

# To store the snapshots off this machine, have these in place of "to", put the
# keys for S3 into agent.env with mode 600, and restart weir-backup:
# to: s3://BUCKET/weir
# s3-endpoint: https://s3.example.org
`

// installAgentConfig writes agent.yaml, unless text is empty or the machine has that file. It runs before the
// node starts, so that the settings are not lost if set-up is interrupted before it installs the agent.
func (m Machine) installAgentConfig(text string) error {
	have, err := m.readIfExists(backupConfig)
	if text == "" || len(have) > 0 || err != nil {
		return err
	}
	if err := m.protectEnvFile(backupEnvFile); err != nil {
		return err
	}
	// Chmod sets the mode regardless of the umask.
	if err := errors.Join(os.MkdirAll(m.underRoot(backupConfigDir), 0o755), os.Chmod(m.underRoot(backupConfigDir), 0o755)); err != nil {
		return err
	}
	return m.installConfig(config{name: AgentConfig, text: text}, false)
}

// installBackupAgent is the script that installs the snapshot agent. It keeps the operator's edits,
// and does not enable an agent that the operator has turned off. The marker file "unfinished"
// distinguishes an interrupted installation from an agent that was turned off. printf is a shell
// builtin, so the capability never appears in a process's arguments.
//
// BackupAgent.Install sets $capability, $settings and $unit. The script has two functions:
//
//   - put TEXT OWNER MODE FILE replaces a file atomically.
//   - open_dir lets everybody read the configuration directory. Before that it closes agent.env to others, since
//     that file may have keys which only the directory's mode has protected.
const installBackupAgent = `put() { rm -f "$4.new"; printf %s "$1" | install -o "$2" -m "$3" /dev/stdin "$4.new"; sync "$4.new"; mv -f "$4.new" "$4"; }
open_dir() {
	[ ! -e ` + backupEnvFile + ` ] || [ "$(stat -Lc %a ` + backupConfigDir + `)" = 755 ] || chmod go= ` + backupEnvFile + `
	install -d -m 755 ` + backupConfigDir + `
}
if [ "$(systemctl show --property LoadState --value weir-backup)" = not-found ]; then
	open_dir
	touch ` + backupConfigDir + `/unfinished
elif ! grep -qs '^# From weir setup' ` + backupUnit + `; then
	echo "kept the service weir-backup, which is masked or not from weir setup"
	exit 0
fi
open_dir
[ -e ` + backupConfig + ` ] || put "$settings" root 644 ` + backupConfig + `
if [ ! -e ` + backupCap + ` ] || ! printf %s "$capability" | cmp -s - ` + backupCap + `; then
	put "$capability" weir 600 ` + backupCap + `
	[ ! -e ` + backupUnit + ` ] || systemctl try-restart weir-backup
fi
if [ -e ` + backupConfigDir + `/unfinished ]; then
	put "$unit" root 644 ` + backupUnit + `
	systemctl daemon-reload
	systemctl enable --now --quiet weir-backup
	rm ` + backupConfigDir + `/unfinished
fi`

// readAgentState prints an AgentState.
const readAgentState = `if ! grep -qs '^# From weir setup' ` + backupUnit + `; then
	echo ` + string(AgentAbsent) + `
elif ! systemctl is-enabled --quiet weir-backup && ! systemctl is-active --quiet weir-backup; then
	echo ` + string(AgentOff) + `
elif [ "$(systemctl show --property SubState --value weir-backup)" = running ]; then
	echo ` + string(AgentRunning) + `
else
	echo ` + string(AgentFailing) + `
fi`

// AgentState is what systemd says of a snapshot agent. Only the cluster can tell whether a running one stores snapshots.
type AgentState string

// The states of a machine's agent.
const (
	AgentAbsent  AgentState = "absent" // weir setup has not installed an agent on the machine
	AgentOff     AgentState = "off"    // the operator has turned it off
	AgentRunning AgentState = "running"
	AgentFailing AgentState = "failing" // it should run, but has no process
)

// readAgentLog prints the agent's last line, which may explain a fault.
const readAgentLog = `journalctl --quiet --no-pager --output cat --lines 1 _SYSTEMD_UNIT=weir-backup.service 2>/dev/null | cut -c 1-500`

// requestSnapshot is a script that signals the agent to store a snapshot, and prints "stored" once
// it has.
const requestSnapshot = `read_property() { systemctl show --property $1 --value weir-backup; }
id=$(read_property InvocationID)
count_stored() { journalctl --quiet --no-pager --output cat _SYSTEMD_INVOCATION_ID="$id" | grep -c 'stored a snapshot as requested' || :; }
is_running() { [ "$(read_property SubState):$(read_property InvocationID)" = "running:$id" ]; }
for _ in $(seq 20); do # an agent dies of the signal until it has logged its first line
	is_running || exit 0
	[ -z "$(journalctl --quiet --no-pager --lines 1 _SYSTEMD_INVOCATION_ID="$id")" ] || break
	sleep 0.5
done
before=$(count_stored)
systemctl kill --kill-who=main --signal HUP weir-backup
for _ in $(seq 60); do
	sleep 0.5
	is_running || exit 0
	if [ "$(count_stored)" -gt "$before" ]; then echo stored; exit 0; fi
done`

// RequestSnapshot has the machine's agent store a snapshot now, if it can.
func (r *Remote) RequestSnapshot() (isStored bool, err error) {
	output, err := r.shell.Run(requestSnapshot)
	return output == "stored", err
}

// BackupAgent is the snapshot agent of one machine, whether or not it is installed.
type BackupAgent struct {
	runScript Shell
}

// BackupAgent returns the agent of the remote machine.
func (r *Remote) BackupAgent() BackupAgent { return BackupAgent{r.shell.Run} }

// LocalBackupAgent returns the agent of this machine.
func LocalBackupAgent(ctx context.Context) BackupAgent { return BackupAgent{LocalShell(ctx)} }

// Shell runs a script on one machine with sh -e, and returns its output.
type Shell func(script string) (output string, err error)

// Shell returns the shell of the remote machine.
func (r *Remote) Shell() Shell { return r.shell.Run }

// LocalShell returns the shell of this machine.
func LocalShell(ctx context.Context) Shell {
	return func(script string) (string, error) {
		shell := exec.CommandContext(ctx, "sh", "-e")
		shell.Stdin = strings.NewReader("{\n" + script + "\n} </dev/null\n")
		out, err := shell.CombinedOutput()
		output := string(bytes.TrimSpace(out))
		if err != nil {
			return "", fmt.Errorf("%w: %s", err, output)
		}
		return output, nil
	}
}

// Install installs and starts the snapshot agent on a node's machine. If the agent is already
// installed, Install only updates its capability.
func (a BackupAgent) Install(c capability.Capability) (output string, err error) {
	unit, err := units.ReadFile("units/" + BackupService.Unit + ".service")
	if err != nil {
		return "", err
	}
	output, err = a.runScript(fmt.Sprintf("capability=%s settings=%s unit=%s\n%s\n",
		shellquote.Word(c.Reveal()+"\n"), shellquote.Word(backupSettings), shellquote.Word(string(unit)), installBackupAgent))
	if err != nil {
		return "", fmt.Errorf("install %s: %w", BackupService.Unit, err)
	}
	return output, nil
}

// ReadState asks systemd about the agent.
func (a BackupAgent) ReadState() (AgentState, error) {
	output, err := a.runScript(readAgentState)
	// Use only the last line, because systemctl may print warnings before it.
	return AgentState(output[strings.LastIndex(output, "\n")+1:]), err
}

// StoresOnNode reports whether the agent's configuration names no other place than BackupDir.
func (a BackupAgent) StoresOnNode() bool {
	text, _ := a.runScript("cat " + backupConfig) // Without the file, the agent gets backupSettings.
	to := parseSettings([]byte(text))["to"].Value
	return to == "" || to == BackupDir
}

// ReadLastLogLine returns the agent's last line in the systemd journal, or "" if there is none.
func (a BackupAgent) ReadLastLogLine() string {
	line, _ := a.runScript(readAgentLog) // Ignore the error: the line is only extra detail for a warning.
	return line
}

// InstallBackupAgent calls BackupAgent.Install for the remote machine.
func (r *Remote) InstallBackupAgent(c capability.Capability) (output string, err error) {
	return r.BackupAgent().Install(c)
}

// ReadBackupCapability returns the capability of the agent that set-up has installed on the machine, if there is one.
func (r *Remote) ReadBackupCapability() (c capability.Capability, hasAgent bool, err error) {
	text, err := r.shell.Run(fmt.Sprintf("! grep -qs '^# From weir setup' %s || [ ! -f %s ] || cat %[2]s", backupUnit, backupCap))
	if err != nil || text == "" {
		return c, false, err
	}
	c, err = capability.Parse(strings.TrimSpace(text))
	if err != nil {
		return c, false, fmt.Errorf("%s: %w", backupCap, err)
	}
	return c, true, nil
}

// deleteBackups is a script that removes the snapshot agent and its snapshots, which hold the same
// data as the node. It must be appended to deleteFunctions, which defines remove, list_rest and move_aside.
// Snapshots on a mounted file system are kept, because other nodes may share it.
const deleteBackups = `
if grep -qs '^# From weir setup' ` + backupUnit + `; then
	systemctl disable --now --quiet weir-backup
	if [ ! -L ` + BackupDir + ` ] && ! cut -d ' ' -f 5 /proc/self/mountinfo | grep -qx ` + BackupDir + `; then
		remove ` + BackupDir + `/weir-????????-2???????T??????Z.snap
	fi
	remove ` + backupCap + `
	[ ! -e ` + backupEnvFile + ` ] || echo "kept ` + backupEnvFile + `"
	rmdir ` + BackupDir + ` 2>/dev/null || list_rest ` + BackupDir + `
	move_aside ` + backupConfig + `
	rm ` + backupUnit + `
	systemctl daemon-reload
fi
`
