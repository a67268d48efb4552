package setup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/shellquote"
)

// CheckStagedConfig returns an error if the service would not start with the new weir and its
// current configuration. The check runs with the unit's user, variables and arguments, but without
// its mounts and credentials, so it can fail wrongly. A failure is therefore only a warning if the
// installed weir fails the check too, although the service is running with the same files.
func (r *Remote) CheckStagedConfig(s Service, p Process) (warning string, err error) {
	unit, err := r.readUnitSettings(s, p)
	if err != nil {
		return "", err
	}
	if unit.needsReload {
		warning = fmt.Sprintf("the check of %s has missed the latest changes to its unit: run `systemctl daemon-reload` there", s.Unit)
	}
	check := r.checkNodeConfig
	config := configDir + "/" + NodeConfig
	if s == WorkerService {
		check = r.checkWorkerConfig
		config = WorkerConfigPath
	}
	refusal := check(unit, stagedForService)
	if refusal == nil {
		return warning, nil
	}
	isUnchanged, err := r.isConfigUnchanged(unit, config, p)
	if err != nil {
		return "", err
	}
	if isUnchanged && check(unit, p.Program) != nil {
		return fmt.Sprintf("%s runs, but its configuration fails the check of both releases, so it may not start again: %v", s.Unit, refusal), nil
	}
	return "", fmt.Errorf("%s would not start with the new weir: %w", s.Unit, refusal)
}

// isConfigUnchanged reports whether the process p is running and was started after the last change
// to its configuration and unit files.
func (r *Remote) isConfigUnchanged(unit unitSettings, config string, p Process) (bool, error) {
	if p.PID == 0 {
		return false, nil
	}
	return r.runCondition(fmt.Sprintf(unchangedScript, p.PID, config, quoteWords(unit.neededFiles), quoteWords(unit.files)))
}

// unchangedScript succeeds if the files were last modified before the process started, comparing
// milliseconds. It finds the age of the process as describeProcess does. It reads the current time
// before the age, so that a delay between the two errs towards "changed".
const unchangedScript = `now=$(date +%%s%%3N) && began=$(cut -d ' ' -f 22 /proc/%[1]d/stat) && age=$(($(cut -d ' ' -f 22 /proc/self/stat) - began)) &&
stat -L %[2]s %[3]s && changed=$(stat -L -c %%.3Y %[2]s %[4]s | tr -d . | sort -n | tail -n 1) && [ "$changed" -lt $((now - age * 10)) ]`

func (r *Remote) checkNodeConfig(unit unitSettings, program string) error {
	output, hasSucceeded, err := r.runAsService(unit, program, "--check")
	if err == nil && !hasSucceeded {
		err = errors.New(output)
	}
	return err
}

// checkWorkerConfig has program validate the worker's configuration. Workers have no flag for that,
// but every release lists all invalid settings before it changes anything. So the worker is started
// with one deliberately invalid flag, and any other complaint is a real error. A flag overrides the
// same key in the file, so the check runs twice with different flags.
func (r *Remote) checkWorkerConfig(unit unitSettings, program string) error {
	for _, flag := range []string{"--grace", "--drain-wait"} {
		output, _, err := r.runAsService(unit, program, flag+"=-1s")
		if err != nil {
			return err
		}
		isExpected := func(line string) bool {
			return strings.HasSuffix(line, flag+" -1s is negative") || strings.HasPrefix(line, "weir: warning: ")
		}
		if others := slices.DeleteFunc(strings.Split(output, "\n"), isExpected); len(others) > 0 {
			return errors.New(cmp.Or(strings.TrimPrefix(strings.Join(others, "\n"), "weir: "), "it ends without a word"))
		}
	}
	return nil
}

// stagedForService is the path of the new weir in serviceScript.
const stagedForService = `"$area/weir"`

// serviceScript runs a program in a transient systemd unit. The service's user cannot enter the
// shell's directory, so the script creates another directory next to it. If this shell is killed, a
// later shell removes that directory. The output goes to a file, because systemd-run --pipe needs
// D-Bus.
const serviceScript = `area=$(mktemp -d "${PWD%%/*}/weir-setup.XXXXXXXXXX"); trap 'rm -rf "$area"' EXIT
cp shell-pid "$area"; ln weir "$area/weir"; chmod 711 "$area"
echo 'said=$1; shift; "$@" >>"$said" 2>&1 && echo ` + successMark + ` >>"$said"; exit 0' >"$area/run"
(umask 077; : >"$area/said"); chown %s "$area/said"
systemd-run --quiet --collect --description 'Check of weir setup upgrade' --property Type=oneshot --property TimeoutStartSec=60 %s \
	/bin/sh "$area/run" "$area/said" %s %s
cat "$area/said"`

const successMark = "weir-has-succeeded"

// runAsService runs program with the unit's user, variables and arguments, plus more arguments.
// program is inserted into the script as it is, so it must already be quoted for sh.
func (r *Remote) runAsService(unit unitSettings, program string, more ...string) (output string, hasSucceeded bool, err error) {
	arguments := slices.Concat(unit.arguments, more)
	output, err = r.shell.Run(fmt.Sprintf(serviceScript, shellquote.Word(cmp.Or(unit.user, "root")),
		quoteWords(unit.runFlags), program, quoteWords(arguments)))
	if err != nil {
		return "", false, fmt.Errorf("systemd cannot run a program with the unit's user and variables: %w", err)
	}
	output, hasSucceeded = strings.CutSuffix(output, successMark)
	return output, hasSucceeded, nil
}

func quoteWords(words []string) string {
	var quoted []string
	for _, word := range words {
		quoted = append(quoted, shellquote.Word(word))
	}
	return strings.Join(quoted, " ")
}
