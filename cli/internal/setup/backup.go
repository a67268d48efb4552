package setup

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/weirbuild/weir/cli/internal/sshshell"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/scheduler/backup"
)

// The snapshot agent of a node is installed with the shell alone, so that it works with the weir of any release.

// BackupService is the snapshot agent that set-up runs beside a node.
var BackupService = Service{"weir-backup", NodeService.account, NodeService.home}

// BackupDir is where that agent keeps its snapshots.
const BackupDir = backup.NodeDir

const (
	backupConfigDir = configDir + "/backup"
	backupConfig    = backupConfigDir + "/agent.yaml"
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

// installBackupAgent keeps the operator's edits, and leaves an agent off that was turned off. The file "unfinished" tells that
// from an interrupted run. printf is built into sh, so the capability appears in no arguments.
const installBackupAgent = `put() { rm -f "$4.new"; printf %s "$1" | install -o "$2" -m "$3" /dev/stdin "$4.new"; sync "$4.new"; mv -f "$4.new" "$4"; }
if [ "$(systemctl show --property LoadState --value weir-backup)" = not-found ]; then
	install -d -m 755 ` + backupConfigDir + `
	touch ` + backupConfigDir + `/unfinished
elif ! grep -qs '^# From weir setup' ` + backupUnit + `; then
	echo "kept the service weir-backup, which is masked or not from weir setup"
	exit 0
fi
install -d -m 755 ` + backupConfigDir + `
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

// checkBackupAgent prints nothing if the agent has stored a snapshot or stands by. systemd calls it started in any case.
// Every release logs these words.
const checkBackupAgent = `grep -qs '^# From weir setup' ` + backupUnit + ` || exit 0
if ! systemctl is-enabled --quiet weir-backup && ! systemctl is-active --quiet weir-backup; then
	echo "its snapshot agent is turned off"
	exit 0
fi
read_property() { systemctl show --property $1 --value weir-backup; }
read_last_line() { journalctl --quiet --no-pager --output cat --lines 100 "$1" 2>/dev/null | grep -vF -e '[WARN]' -e 'removed an old' | tail -n 1; }
for _ in $(seq 40); do
	state=$(read_property SubState)
	line=$(read_last_line _SYSTEMD_INVOCATION_ID="$(read_property InvocationID)")
	case $state:$line in
	running:*': stored a snapshot'* | running:*'standing by'*) exit 0 ;;
	running:*'[ERROR]'*) break ;;
	esac
	sleep 0.5
done
[ "$state:$line" != running: ] || exit 0 # the journal no longer has its lines
[ $state = running ] && problem="stores no snapshots" || problem="does not run"
echo "warning: weir-backup $problem: read 'journalctl -u weir-backup' there"
read_last_line _SYSTEMD_UNIT=weir-backup.service | sed 's/^.*[[]ERROR[]] backup: //; s/^weir: //' | cut -c 1-400`

// requestSnapshot prints "stored" when the agent has. One of release 0.5.0 or older exits at the signal, and systemd starts it again.
const requestSnapshot = `read_property() { systemctl show --property $1 --value weir-backup; }
id=$(read_property InvocationID)
count_stored() { journalctl --quiet --no-pager --output cat _SYSTEMD_INVOCATION_ID="$id" | grep -c 'stored a snapshot as requested' || :; }
is_running() { [ "$(read_property SubState):$(read_property InvocationID)" = "running:$id" ]; }
is_running || exit 0
before=$(count_stored)
systemctl kill --kill-who=main --signal HUP weir-backup
for _ in $(seq 60); do
	sleep 0.5
	is_running || exit 0
	if [ "$(count_stored)" -gt "$before" ]; then echo stored; exit 0; fi
done`

// RequestSnapshot has the machine's agent store a snapshot now, if it can.
func (r *Remote) RequestSnapshot() (isStored bool, err error) {
	if _, err := r.CheckBackupAgent(); err != nil { // one that is just starting would die of the signal
		return false, err
	}
	said, err := r.shell.Run(requestSnapshot)
	return said == "stored", err
}

func formatBackupScript(c capability.Capability) (string, error) {
	unit, err := units.ReadFile("units/" + BackupService.Unit + ".service")
	return fmt.Sprintf("capability=%s settings=%s unit=%s\n%s\n",
		sshshell.Quote(c.Reveal()+"\n"), sshshell.Quote(backupSettings), sshshell.Quote(string(unit)), installBackupAgent), err
}

// InstallBackupAgent runs the snapshot agent beside the machine's node, or gives the one that is there this capability.
func (r *Remote) InstallBackupAgent(c capability.Capability) (said string, err error) {
	script, err := formatBackupScript(c)
	if err != nil {
		return "", err
	}
	said, err = r.shell.Run(script)
	if err != nil {
		return "", fmt.Errorf("install %s: %w", BackupService.Unit, err)
	}
	return said, nil
}

// CheckBackupAgent waits until the machine's agent works, if it has one. Otherwise it says what is wrong.
func (r *Remote) CheckBackupAgent() (said string, err error) { return r.shell.Run(checkBackupAgent) }

// InstallBackupAgentHere is Remote.InstallBackupAgent and Remote.CheckBackupAgent for this machine.
func InstallBackupAgentHere(ctx context.Context, c capability.Capability) (said string, err error) {
	script, err := formatBackupScript(c)
	if err != nil {
		return "", err
	}
	shell := exec.CommandContext(ctx, "sh", "-e")
	shell.Stdin = strings.NewReader("{\n" + script + checkBackupAgent + "\n} </dev/null\n")
	out, err := shell.CombinedOutput()
	said = string(bytes.TrimSpace(out))
	if err != nil {
		return "", fmt.Errorf("install %s: %w: %s", BackupService.Unit, err, said)
	}
	return said, nil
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

// deleteBackups follows deleteFunctions. The snapshots have the same content as the node's data. Those on a
// mounted file system stay, since other nodes may share it.
const deleteBackups = `
if grep -qs '^# From weir setup' ` + backupUnit + `; then
	systemctl disable --now --quiet weir-backup
	if [ ! -L ` + BackupDir + ` ] && ! cut -d ' ' -f 5 /proc/self/mountinfo | grep -qx ` + BackupDir + `; then
		remove ` + BackupDir + `/weir-????????-2???????T??????Z.snap
	fi
	remove ` + backupCap + `
	[ ! -e ` + backupConfigDir + `/agent.env ] || echo "kept ` + backupConfigDir + `/agent.env"
	rmdir ` + BackupDir + ` 2>/dev/null || list_rest ` + BackupDir + `
	move_aside ` + backupConfig + `
	rm ` + backupUnit + `
	systemctl daemon-reload
fi
`
