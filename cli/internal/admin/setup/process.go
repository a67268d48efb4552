package setup

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/semver"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/shellquote"
)

// Build identifies a weir executable. Two builds may have the same version, so only the checksum
// tells them apart.
type Build struct {
	Sum     string // SHA-256 of the executable; empty if it does not exist
	Version string // as in "0.4.0 (commit c9380d14c0a5, date 2026-12-26)"
}

// Release returns the version without its commit and date.
func (b Build) Release() string {
	release, _, _ := strings.Cut(b.Version, " ")
	return release
}

// IsOlderRelease reports whether release a is older than release b. It returns false if either has
// no version number, such as "dev" or a commit hash.
func IsOlderRelease(a, b string) bool {
	tagA, commitsA := splitRelease(a)
	tagB, commitsB := splitRelease(b)
	return semver.IsValid(tagA) && semver.IsValid(tagB) && cmp.Or(semver.Compare(tagA, tagB), cmp.Compare(commitsA, commitsB)) < 0
}

// describedRelease matches the versions that the Makefile takes from git describe.
// v0.4.0-12-gabc1234 means 12 commits after 0.4.0, although semver would read it as a pre-release
// of 0.4.0.
var describedRelease = lazyregexp.New(`^v?(\d+\.\d+\.\d+.*?)(?:-(\d+)-g[0-9a-f]+)?(?:-dirty)?$`)

func splitRelease(release string) (tag string, commitsAfter int) {
	found := describedRelease.FindStringSubmatch(release)
	if found == nil {
		return "", 0
	}
	commitsAfter, _ = strconv.Atoi(found[2]) // An exact tag has no commit count, which gives 0.
	return "v" + found[1], commitsAfter
}

// Process is the state of a service on another machine at one moment.
type Process struct {
	Build               // the running build, which may differ from the installed one
	PID   int           // 0 if the service is not running
	Age   time.Duration // time since the process started

	Program        string // path of the executable that the unit starts
	IsStopped      bool   // the service was stopped on purpose
	HasFailed      bool   // the service has failed, and systemd no longer restarts it
	Restarts       int    // how often systemd has restarted the service
	ExitStatus     int    // exit status of the last process, if none is running
	RestartsItself bool   // systemd restarts the service even after exit code 0
}

// describeBuild defines a shell function that prints an executable's checksum and version. It opens
// the file only once, because the file may be replaced in the meantime. It caches the result in the
// shell's working directory.
const describeBuild = `describe_build() (
	exec 3<"$1"
	answer=build-$(stat -L -c %d-%i-%s-%Z /proc/self/fd/3)
	[ -s $answer ] || echo "$(sha256sum <&3 | cut -c 1-64) $(/proc/self/fd/3 --version | head -n 1)" >$answer
	cat $answer
)
`

// readBuild returns the checksum and version of a remote executable, or the zero Build if the file
// does not exist.
func (r *Remote) readBuild(file string) (Build, error) {
	output, err := r.shell.Run(describeBuild + "describe_build " + shellquote.Word(file) + " 2>/dev/null || :")
	sum, version, _ := strings.Cut(output, " ")
	return Build{Sum: sum, Version: strings.TrimPrefix(version, "weir ")}, err
}

// describeProcess is a script that prints the state of a systemd unit and the age of its process.
// It computes the age by comparing start times with a new process, so that the wall clock does not
// matter. Field 22 of /proc/PID/stat is the start time in hundredths of a second.
const describeProcess = `systemctl show --property MainPID,ActiveState,NRestarts,ExecMainStatus,Restart,SuccessAction,ExecStart "$unit" | tee properties
echo "Program=$(readlink -m "$(sed -n 's/^ExecStart={ path=\([^ ]*\) .*/\1/p' properties)")"
if began=$(cut -d ' ' -f 22 "/proc/$(sed -n 's/^MainPID=//p' properties)/stat" 2>/dev/null); then
	echo "Age=$(($(cut -d ' ' -f 22 /proc/self/stat) - began))"
fi`

// ReadProcess returns the state of a service.
func (r *Remote) ReadProcess(s Service) (Process, error) {
	output, err := r.shell.Run("unit=" + s.Unit + "\n" + describeProcess)
	if err != nil {
		return Process{}, fmt.Errorf("read the state of %s: %w", s.Unit, err)
	}
	p := parseProcess(output)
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
		n, _ := strconv.Atoi(facts[key]) // A missing property counts as 0.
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

// IsNodeUnready reports whether the health page of the machine's node says that the node is not
// ready, ignoring a wrong clock. It returns false if the node has no health page.
func (r *Remote) IsNodeUnready() (bool, error) {
	text, err := r.readFile(configDir + "/" + NodeConfig)
	if err != nil || r.installed == "" {
		return false, err
	}
	_, port, _ := net.SplitHostPort(parseSettings([]byte(text))["http-listen"].Value)
	output, err := r.shell.Run(fmt.Sprintf("%s health %s || :", r.installed, shellquote.Word(":"+cmp.Or(port, healthPort))))
	return hasUnreadyStatus(output), err
}

// hasUnreadyStatus reports whether the output of weir health says that the node is not ready for a
// reason other than its clock. The node's status in the API does not count a wrong clock as "not
// ready", and the two must be comparable.
func hasUnreadyStatus(health string) bool {
	return strings.Count(health, "not ready: ") > strings.Count(health, "not ready: this machine's clock is ")
}

// healthPort is the port of a node's health page unless http-listen is set.
const healthPort = "7001"

// RestartService stops a service if it runs, and starts it.
func (r *Remote) RestartService(s Service) error {
	_, err := r.shell.Run("systemctl restart " + s.Unit)
	return err
}

// DrainProcess tells a worker's process to take no new builds, and to exit when its builds have
// ended. Unlike systemctl restart, it sets no time limit, and never makes the worker return an
// unfinished build to the queue.
func (r *Remote) DrainProcess(pid int) error {
	_, err := r.shell.Run(
		fmt.Sprintf(`[ "$(systemctl show --property MainPID --value %s)" != %d ] || kill -USR2 %[2]d 2>/dev/null || :`,
			WorkerService.Unit, pid))
	return err
}

// ReadLogTail returns the last lines of a service's log, or else the command that shows them.
func (r *Remote) ReadLogTail(s Service) string {
	lines, err := r.shell.Run("journalctl --sync 2>/dev/null || :; " +
		"journalctl --quiet --no-pager --output cat --lines 10 --unit " + s.Unit + " | cut -c 1-400")
	if err != nil || lines == "" {
		return "(see `journalctl -u " + s.Unit + "`)"
	}
	return hideAssignments(lines)
}
