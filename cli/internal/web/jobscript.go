package web

import (
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/shellcmd"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

var shells = []string{"sh", "bash", "dash", "zsh"}

// findScript returns the commands that a job gives to a shell with -c, as the steps of CI systems do, or "".
func findScript(spec *pb.JobSpec) string {
	kind := kinds.Of(spec)
	if kind == nil || kind.Command == nil {
		return ""
	}
	argv := kind.Command(spec).GetArgv()
	if len(argv) < 3 || shellcmd.IsShell(argv) || !slices.Contains(shells, path.Base(argv[0])) {
		return ""
	}
	options, script := argv[1:len(argv)-1], argv[len(argv)-1]
	isOperand := func(word string) bool { return !strings.HasPrefix(word, "-") && word != "pipefail" }
	last := options[len(options)-1]
	if slices.ContainsFunc(options, isOperand) || strings.HasPrefix(last, "--") || !strings.HasSuffix(last, "c") {
		return ""
	}
	lines := strings.Split(strings.TrimSpace(script), "\n")
	for i, line := range lines {
		lines[i] = ui.Clean(strings.ReplaceAll(line, "\t", "    "))
	}
	return strings.Join(lines, "\n")
}
