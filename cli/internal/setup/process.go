package setup

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/semver"

	"github.com/weirbuild/weir/cli/internal/sshshell"
	"github.com/weirbuild/weir/internal/lazyregexp"
)

// Build identifies a program. Two builds may have one version, so only the sum tells them apart.
type Build struct {
	Sum     string // SHA-256; empty: there is no such program
	Version string // as in "0.4.0 (commit c9380d14c0a5, date 2026-12-26)"
}

// Release returns the version without its commit and date.
func (b Build) Release() string {
	release, _, _ := strings.Cut(b.Version, " ")
	return release
}

// IsOlderRelease reports whether release a came before b. A build without a number, such as dev or a commit's hash,
// has no place in that order.
func IsOlderRelease(a, b string) bool {
	tagA, commitsA := splitRelease(a)
	tagB, commitsB := splitRelease(b)
	return semver.IsValid(tagA) && semver.IsValid(tagB) && cmp.Or(semver.Compare(tagA, tagB), cmp.Compare(commitsA, commitsB)) < 0
}

// describedRelease matches what make takes from git describe. v0.4.0-12-gabc1234 is 12 commits after 0.4.0, and no pre-release of it.
var describedRelease = lazyregexp.New(`^v?(\d+\.\d+\.\d+.*?)(?:-(\d+)-g[0-9a-f]+)?(?:-dirty)?$`)

func splitRelease(release string) (tag string, commitsAfter int) {
	found := describedRelease.FindStringSubmatch(release)
	if found == nil {
		return "", 0
	}
	commitsAfter, _ = strconv.Atoi(found[2]) // a tag itself has none
	return "v" + found[1], commitsAfter
}

// Process is the state of a service on another machine at one moment.
type Process struct {
	Build               // that it runs, which need not be the installed one
	PID   int           // 0: it does not run
	Age   time.Duration // since it started

	Program        string // the path that its unit starts
	IsStopped      bool   // on purpose
	HasFailed      bool   // and systemd has given up
	Restarts       int    // by systemd
	ExitStatus     int    // of the last process, while none runs
	RestartsItself bool   // systemd starts it again after exit code 0
}

// describeBuild defines a function that prints a program's sum and version. It opens the file once, since
// that may be replaced meanwhile, and keeps the answer in the shell's directory.
const describeBuild = `describe_build() (
	exec 3<"$1"
	answer=build-$(stat -L -c %d-%i-%s-%Z /proc/self/fd/3)
	[ -s $answer ] || echo "$(sha256sum <&3 | cut -c 1-64) $(/proc/self/fd/3 --version | head -n 1)" >$answer
	cat $answer
)
`

// readBuild returns the zero Build for a file that does not exist.
func (r *Remote) readBuild(file string) (Build, error) {
	said, err := r.shell.Run(describeBuild + "describe_build " + sshshell.Quote(file) + " 2>/dev/null || :")
	sum, version, _ := strings.Cut(said, " ")
	return Build{Sum: sum, Version: strings.TrimPrefix(version, "weir ")}, err
}

// describeProcess measures the age against that of a new process, so that no clock matters. Field 22 of stat
// is the time of the start, in hundredths of a second.
const describeProcess = `systemctl show --property MainPID,ActiveState,NRestarts,ExecMainStatus,Restart,SuccessAction,ExecStart "$unit" | tee properties
echo "Program=$(readlink -m "$(sed -n 's/^ExecStart={ path=\([^ ]*\) .*/\1/p' properties)")"
if began=$(cut -d ' ' -f 22 "/proc/$(sed -n 's/^MainPID=//p' properties)/stat" 2>/dev/null); then
	echo "Age=$(($(cut -d ' ' -f 22 /proc/self/stat) - began))"
fi`

// ReadProcess returns the state of a service.
func (r *Remote) ReadProcess(s Service) (Process, error) {
	said, err := r.shell.Run("unit=" + s.Unit + "\n" + describeProcess)
	if err != nil {
		return Process{}, fmt.Errorf("read the state of %s: %w", s.Unit, err)
	}
	p := parseProcess(said)
	if p.PID != 0 && p.HasKnownProgram() {
		p.Build, err = r.readBuild(fmt.Sprintf("/proc/%d/exe", p.PID))
	}
	return p, err
}

func parseProcess(text string) Process {
	facts := map[string]string{}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		facts[key] = value
	}
	number := func(key string) int {
		n, _ := strconv.Atoi(facts[key]) // a missing one is 0
		return n
	}
	endsMachine := facts["SuccessAction"] != "" && facts["SuccessAction"] != "none"
	return Process{
		PID: number("MainPID"), Age: time.Duration(number("Age")) * 10 * time.Millisecond, Program: facts["Program"],
		IsStopped: facts["ActiveState"] == "inactive", HasFailed: facts["ActiveState"] == "failed",
		Restarts: number("NRestarts"), ExitStatus: number("ExecMainStatus"),
		RestartsItself: (facts["Restart"] == "always" || facts["Restart"] == "on-success") && !endsMachine,
	}
}

// HasKnownProgram reports whether the unit starts weir from one of the places where set-up puts it.
func (p Process) HasKnownProgram() bool {
	return p.Program == PackagedProgram || p.Program == PlainProgram
}

// IsNodeUnready reports whether the machine's node is not ready in the sense of its status. One without a
// health page says nothing.
func (r *Remote) IsNodeUnready() (bool, error) {
	text, err := r.readFile(configDir + "/" + NodeConfig)
	if err != nil || r.installed == "" {
		return false, err
	}
	_, port, _ := net.SplitHostPort(parseSettings([]byte(text))["http-listen"].Value)
	said, err := r.shell.Run(fmt.Sprintf("%s health %s || :", r.installed, sshshell.Quote(":"+cmp.Or(port, healthPort))))
	return hasUnreadyStatus(said), err
}

// hasUnreadyStatus reads what weir health prints. That also counts a wrong clock against a node, which its status does not.
func hasUnreadyStatus(health string) bool {
	return strings.Count(health, "not ready: ") > strings.Count(health, "not ready: this machine's clock is ")
}

// healthPort is that of a node without http-listen.
const healthPort = "7001"

// RestartService stops a service if it runs, and starts it.
func (r *Remote) RestartService(s Service) error {
	_, err := r.shell.Run("systemctl restart " + s.Unit)
	return err
}

// DrainProcess tells a worker's process to take no new builds, and to exit when its builds have ended.
// Unlike systemctl restart, it sets no time limit, and never hands a build back.
func (r *Remote) DrainProcess(pid int) error {
	_, err := r.shell.Run(fmt.Sprintf(`[ "$(systemctl show --property MainPID --value %s)" != %d ] || kill -USR2 %[2]d 2>/dev/null || :`, WorkerService.Unit, pid))
	return err
}

// ReadLogTail returns the last lines of a service's log, or else the command that shows them.
func (r *Remote) ReadLogTail(s Service) string {
	lines, err := r.shell.Run("journalctl --sync 2>/dev/null || :; journalctl --quiet --no-pager --output cat --lines 10 --unit " + s.Unit + " | cut -c 1-400")
	if err != nil || lines == "" {
		return "(see `journalctl -u " + s.Unit + "`)"
	}
	return lines
}
