package setup

import (
	"fmt"
	"slices"
	"strings"
)

// copiedProperties are the unit properties that are passed unchanged from systemctl show to
// systemd-run. They affect what the unit's program can read.
var copiedProperties = []string{"User", "Group", "SupplementaryGroups", "PassEnvironment", "UnsetEnvironment", "ProtectHome"}

// unitSettings describe how a systemd service starts its program. They omit everything that would
// change the machine, such as additional commands.
type unitSettings struct {
	arguments   []string // the arguments after the program's name
	user        string   // empty means root
	runFlags    []string // flags that make systemd-run reproduce the unit's environment
	files       []string // the unit's drop-ins and environment files
	neededFiles []string // the environment files without which the service does not start
	needsReload bool     // the unit's files have changed since systemd last loaded them
}

func (r *Remote) readUnitSettings(s Service, p Process) (unitSettings, error) {
	shown, err := r.shell.Run(
		fmt.Sprintf("systemctl show --property ExecStart,Environment,EnvironmentFiles,WorkingDirectory,DropInPaths,NeedDaemonReload,%s %s",
			strings.Join(copiedProperties, ","), s.Unit))
	if err != nil {
		return unitSettings{}, fmt.Errorf("read the settings of %s: %w", s.Unit, err)
	}
	running, err := r.shell.Run(fmt.Sprintf(`{ tr '\0' '\n' </proc/%d/cmdline; } 2>/dev/null || :`, p.PID))
	return parseUnitSettings(shown, strings.Split(running, "\n")), err
}

// parseUnitSettings reads what systemctl show prints. running is the command line of the service's process.
func parseUnitSettings(shown string, running []string) (u unitSettings) {
	for line := range strings.Lines(shown) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		if value == "" {
			continue
		}
		switch key {
		case "ExecStart":
			u.arguments = parseArguments(value, running)
		case "Environment":
			for _, variable := range splitQuoted(value) {
				u.runFlags = append(u.runFlags, "--setenv="+variable)
			}
		case "EnvironmentFiles":
			file, remark, _ := strings.Cut(value, " (ignore_errors=")
			u.files = append(u.files, file)
			if remark == "yes)" {
				file = "-" + file
			} else {
				u.neededFiles = append(u.neededFiles, file)
			}
			u.runFlags = append(u.runFlags, "--property=EnvironmentFile="+file)
		case "WorkingDirectory":
			if dir, mayBeMissing := strings.CutPrefix(value, "!"); mayBeMissing {
				value = "-" + dir
			}
			u.runFlags = append(u.runFlags, "--property=WorkingDirectory="+value)
		case "DropInPaths":
			u.files = append(u.files, splitQuoted(value)...)
		case "NeedDaemonReload":
			u.needsReload = value == "yes"
		case "User":
			u.user = value
		}
		if slices.Contains(copiedProperties, key) {
			u.runFlags = append(u.runFlags, "--property="+key+"="+value)
		}
	}
	return u
}

// parseArguments returns the program's arguments from the ExecStart property. systemctl shows them
// without quotes, so word boundaries are ambiguous. If the running process has the same command
// line, its exact arguments are used.
func parseArguments(execStart string, running []string) []string {
	_, command, _ := strings.Cut(execStart, " ; argv[]=")
	command, _, _ = strings.Cut(command, " ; ignore_errors=")
	words := strings.Fields(command)
	if strings.Join(running, " ") == command {
		words = running
	}
	return words[min(1, len(words)):]
}

// splitQuoted splits a list as printed by systemctl show, which puts items with special characters
// in double quotes.
func splitQuoted(list string) (items []string) {
	var item strings.Builder
	isQuoted, isEscaped := false, false
	for _, c := range list {
		switch {
		case isEscaped && c == 'n':
			item.WriteByte('\n')
		case isEscaped && c == 't':
			item.WriteByte('\t')
		case isEscaped:
			item.WriteRune(c)
		case c == '"':
			isQuoted = !isQuoted
		case c == ' ' && !isQuoted:
			items = append(items, item.String())
			item.Reset()
		case c != '\\' || !isQuoted:
			item.WriteRune(c)
		}
		isEscaped = isQuoted && !isEscaped && c == '\\'
	}
	return append(items, item.String())
}
