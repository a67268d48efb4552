package setup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/sshshell"
	"github.com/weirbuild/weir/internal/text/shellquote"
)

// weir setup ssh works on another machine through a root shell. OpenRemote learns what the machine has.
// Prepare uploads a weir to the shell's temporary directory, unless the installed one will do. Send runs that
// weir with a Request, so the machine can be checked before Install changes it.
//
// weir is installed either from a .deb or .rpm package (PackagedProgram), or as a plain copy of the running
// program (PlainProgram).

// Request is one step that weir setup ssh asks a remote machine to take. It is sent as JSON to the
// standard input of weir setup remote.
type Request struct {
	Step       Step
	Node       *NodeFile // nil if the request is not about a node
	BehindNAT  bool
	Capability string // the worker's capability; empty if the request is not about a worker
	WorkerName string // ignored if the machine is already a worker
	Teams      bool
	Settings   string // extra YAML settings for a new worker
	Wait       time.Duration

	DeclinesTeams bool // see Worker
}

// Step is a step of setting up a machine.
type Step string

// The steps, in their order.
const (
	// StepCheck changes nothing. It does not complain about missing programs that Remote.Install
	// will add.
	StepCheck          Step = "check"
	StepMeasure        Step = "measure" // prints a node's round-trip times
	StepInstallProgram Step = "install-program"
	StepCheckInstalled Step = "check-installed" // changes nothing
	StepApply          Step = "apply"
)

// StepUpdateJoin adds new nodes to an existing node's join setting. It is the only step for nodes
// that are not on the command line.
const StepUpdateJoin Step = "update-join"

// RemoteProtocol is what weir setup remote prints if it is asked for its version.
const RemoteProtocol = "weir setup protocol 1"

// Remote is a machine that weir setup ssh is logged in to.
type Remote struct {
	HasNodeData  bool // the node's data directory is not empty
	HasNodeState bool // the data directory has more than build logs and stored files

	shell *sshshell.Shell

	hostName     string
	arch         string   // architecture, as printed by uname -m
	packageArchs []string // architectures of the packages that fit the machine, the best first
	installed    string   // path of the installed weir; empty if there is none
	isMember     bool     // the machine has the keys of a node or a worker
	hasPackage   bool     // weir's package is completely installed
	manager      string   // package manager: apt-get, dnf or empty; always dnf if rpm has installed weir

	program     string // path of the weir that Send runs
	packageFile string // uploaded package in the shell's directory; empty if none is to be installed
}

// describeMachine is a script that prints the facts for a Remote as KEY=VALUE lines. If a key is printed
// twice, the last value counts.
const describeMachine = `echo "system=$(uname -s)"; echo "arch=$(uname -m)"; echo "host=$(uname -n)"
echo "deb-installed=$([ ! -x ` + PackagedProgram + ` ] || dpkg-query -W -f '${Architecture}' weir 2>/dev/null)"
echo "deb-native=$(dpkg --print-architecture 2>/dev/null)"; echo deb-foreign= $(dpkg --print-foreign-architectures 2>/dev/null)
[ ! -d /run/systemd/system ] || echo systemd=yes
for path in ` + PlainProgram + " " + PackagedProgram + `; do [ ! -x $path ] || echo installed=$path; done
[ ! -e ` + tlsDir + "/" + certFile + ` ] && [ ! -e ` + workerCap + ` ] || echo member=yes
data=$(sed -n 's/ *#.*//; s/^data-dir: *//p' ` + configDir + "/" + NodeConfig + ` 2>/dev/null | tr -d "\"'")
! ls -A "${data:-` + nodeDataDir + `}" 2>/dev/null | grep -qvx lost+found || echo data=yes
! ls "${data:-` + nodeDataDir + `}" 2>/dev/null | grep -qvx -e lost+found -e logs -e files || echo state=yes
[ ! -x ` + PackagedProgram + ` ] || dpkg-query -W -f '${db:Status-Status}\n' weir 2>/dev/null | grep -qvx installed || echo package=yes
for name in dnf apt-get; do ! command -v $name >/dev/null || echo manager=$name; done
[ ! -x ` + PackagedProgram + ` ] || ! command -v rpm >/dev/null || dpkg-query -S ` + PackagedProgram +
	` >/dev/null 2>&1 || ! rpm -q weir >/dev/null 2>&1 || echo manager=dnf`

// OpenRemote logs in to a machine as root. The caller must call Close.
func OpenRemote(ctx context.Context, d sshshell.Destination, ask sshshell.AskPassword) (*Remote, error) {
	shell, err := sshshell.Open(ctx, d, ask)
	if err != nil {
		return nil, err
	}
	output, err := shell.Run(describeMachine)
	facts := map[string]string{}
	for line := range strings.Lines(output) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		facts[key] = value
	}
	if err == nil && (facts["system"] != "Linux" || facts["systemd"] == "") {
		err = errors.New("it does not run Linux with systemd: see docs/operate/by-hand.md")
	}
	if err != nil {
		shell.Close()
		return nil, err
	}
	return &Remote{HasNodeData: facts["data"] != "", HasNodeState: facts["state"] != "",
		shell: shell, arch: facts["arch"], packageArchs: listPackageArchs(facts), installed: facts["installed"], manager: facts["manager"],
		isMember: facts["member"] != "", hostName: facts["host"], hasPackage: facts["package"] != ""}, nil
}

// listPackageArchs returns the architectures of the packages that fit a machine, the best first. The
// kernel's need not be among them: 32-bit Raspberry Pi OS has a 64-bit kernel.
func listPackageArchs(facts map[string]string) []string {
	kernel := facts["arch"]
	native := facts["deb-native"]
	isKernels := func(arch string) bool { return isSameProcessor(arch, kernel) }
	switch {
	case facts["manager"] != "apt-get", native == "":
		return []string{kernel}
	case facts["deb-installed"] != "":
		return []string{facts["deb-installed"]}
	case slices.ContainsFunc(strings.Fields(facts["deb-foreign"]), isKernels):
		return []string{native, kernel}
	}
	return []string{native}
}

// Close removes what was copied to the machine, and logs out.
func (r *Remote) Close() { r.shell.Close() }

// FindSameMachine returns the index of an entry of others that is the same machine as r, or -1. It
// looks for the temporary directories of their shells on this machine, because host names and
// machine ids are identical in clones of a virtual machine.
func (r *Remote) FindSameMachine(others []*Remote) (int, error) {
	script := ":"
	for i, other := range others {
		script += fmt.Sprintf("\n[ ! -d %s ] || { echo %d; exit; }", shellquote.Word(other.shell.Dir), i)
	}
	output, err := r.shell.Run(script)
	index := -1
	if err == nil && output != "" {
		_, err = fmt.Sscan(output, &index)
	}
	return min(index, len(others)-1), err
}

// Prepare chooses the weir that will handle requests on the machine, and uploads it if necessary,
// without installing it. That is the weir from the package that fits the machine, or else the
// running program. A machine that is already a node or a worker keeps its installed weir. So does a
// machine with the package, if packages is empty.
func (r *Remote) Prepare(packages []string) (err error) {
	r.packageFile = "" // Forget the package of an earlier call.
	switch {
	case r.KeepsProgram(), r.installed == PackagedProgram && len(packages) == 0:
		r.program = r.installed
		if output, _ := r.shell.Run(r.program + " setup remote --protocol"); output != RemoteProtocol {
			return fmt.Errorf("its %s is of another release, and may serve another cluster: upgrade it first, or leave the machine out", r.installed)
		}
		return nil
	case len(packages) > 0 && r.installed == PlainProgram:
		return fmt.Errorf("it has %s, which would hide the package's program: delete it and /etc/systemd/system/weir-*.service", PlainProgram)
	case len(packages) > 0:
		err = r.unpackPackage(packages)
	default:
		err = r.copyProgram()
	}
	if err != nil {
		return err
	}
	if _, err := r.shell.Run(r.program + " --version"); err != nil {
		return fmt.Errorf("this weir does not run on its processor (%s) or system: %s: %w", r.arch, r.adviseOnProgram("give the right --package"), err)
	}
	if output, _ := r.shell.Run(r.program + " setup remote --protocol"); output != RemoteProtocol {
		return errors.New("the package is of another release than this program: use both from one release")
	}
	// If the installed package has the very same program, there is nothing to install.
	if _, differs := r.shell.Run("cmp weir " + PackagedProgram); r.hasPackage && differs == nil {
		r.program = r.installed
		r.packageFile = ""
	}
	return nil
}

// HasPackage reports whether the machine has weir's package.
func (r *Remote) HasPackage() bool { return r.hasPackage }

// KeepsProgram reports whether the machine has weir installed and is already a node or a worker.
// Prepare does not replace such a weir.
func (r *Remote) KeepsProgram() bool { return r.installed != "" && r.isMember }

// NeedsProgram reports whether weir must be installed on the machine: it has no package, and
// KeepsProgram is false.
func (r *Remote) NeedsProgram() bool { return !r.hasPackage && !r.KeepsProgram() }

// TakesPackages reports whether the machine has apt-get or dnf.
func (r *Remote) TakesPackages() bool { return r.manager != "" }

// adviseOnProgram returns advice that names --package, unless no package can help on this machine.
func (r *Remote) adviseOnProgram(withPackage string) string {
	if r.TakesPackages() {
		return withPackage
	}
	return "install weir there by hand, since it has neither apt-get nor dnf"
}

// WillInstall reports whether Install will install weir. It is valid only after Prepare.
func (r *Remote) WillInstall() bool { return r.program != r.installed }

// ReadPreparedVersion returns the version of the weir that Prepare has chosen.
func (r *Remote) ReadPreparedVersion() (version string, err error) {
	output, err := r.shell.Run(r.program + " --version")
	if words := strings.Fields(output); len(words) > 1 {
		version = words[1]
	}
	return version, err
}

// MergePackages returns the packages in given, plus each package in earlier whose format and
// architecture given does not cover.
func MergePackages(given, earlier []string) []string {
	describe := func(file string) string {
		ending := filepath.Ext(file)
		processor := slices.IndexFunc(processorNames, func(names []string) bool {
			return slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(file, name+ending) })
		})
		return fmt.Sprint(ending, processor)
	}
	all := slices.Clone(given)
	for _, file := range earlier {
		if !slices.ContainsFunc(given, func(other string) bool { return describe(other) == describe(file) }) {
			all = append(all, file)
		}
	}
	return all
}

// processorNames lists, for each architecture, its names in Go, in uname and in package
// file names. Go's "arm" is left out, since a file name such as weir-farm.deb would match it.
var processorNames = [][]string{
	{"amd64", "x86_64"}, {"arm64", "aarch64"}, {"armhf", "armv7hl", "armv7l", "armv8l"}, {"ppc64le", "ppc64el"}, {"riscv64"}, {"s390x"},
}

// isSameProcessor reports whether a and b are names of the same architecture.
func isSameProcessor(a, b string) bool {
	return a == b || slices.ContainsFunc(processorNames, func(names []string) bool {
		return slices.Contains(names, a) && slices.Contains(names, b)
	})
}

func (r *Remote) copyProgram() error {
	own := runtime.GOARCH
	if own == "arm" {
		own = "armhf"
	}
	fits := isSameProcessor(own, r.arch) || isSameProcessor(own, r.packageArchs[0])
	if runtime.GOOS != "linux" || !fits {
		return fmt.Errorf("it runs Linux on %s, and this program is for %s on %s: %s",
			r.arch, runtime.GOOS, runtime.GOARCH, r.adviseOnProgram("give a package for it with --package"))
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	r.program = "./weir"
	return r.uploadFile(self, "weir")
}

// choosePackage returns the first package that a machine can install, as far as its name tells.
func choosePackage(packages []string, manager string, archs ...string) (string, error) {
	ending := map[string]string{"apt-get": ".deb", "dnf": ".rpm"}[manager]
	if ending == "" {
		return "", errors.New("it has neither apt-get nor dnf: leave out --package to install this program")
	}
	for _, arch := range archs {
		for _, file := range packages {
			name, fits := strings.CutSuffix(filepath.Base(file), ending)
			for _, other := range slices.Concat(processorNames...) {
				fits = fits && (!strings.HasSuffix(name, other) || isSameProcessor(other, arch))
			}
			if fits {
				return file, nil
			}
		}
	}
	return "", fmt.Errorf("it needs a %s package for %s: add one with --package", ending, archs[0])
}

// unpackRPM is a script that writes the weir executable in weir.rpm to standard output. A minimal
// system may have only one of cpio and tar.
const unpackRPM = `if command -v cpio >/dev/null; then rpm2cpio weir.rpm | cpio -i --quiet --to-stdout '*usr/bin/weir'
else rpm2archive - <weir.rpm | tar -xzO --wildcards '*usr/bin/weir'; fi`

func (r *Remote) unpackPackage(packages []string) error {
	file, err := choosePackage(packages, r.manager, r.packageArchs...)
	if err != nil {
		return err
	}
	r.packageFile = "weir" + filepath.Ext(file)
	r.program = "./weir"
	if err := r.uploadFile(file, r.packageFile); err != nil {
		return err
	}
	script := "dpkg-deb --fsys-tarfile weir.deb | tar -xO ." + PackagedProgram
	if r.manager == "dnf" {
		script = unpackRPM
	}
	if _, err := r.shell.Run(script + " >weir; [ -s weir ]; chmod 755 weir"); err != nil {
		// Keep only the first line, because the other commands of the pipeline repeat the same
		// failure.
		cause, _, _ := strings.Cut(err.Error(), "\n")
		return fmt.Errorf("%s is not a whole package of weir: %s", file, cause)
	}
	return nil
}

func (r *Remote) uploadFile(path, name string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return r.shell.Upload(name, f, info.Size())
}

// UpdateJoin runs Machine.UpdateJoin on a remote node, using the weir that is installed there. It
// uploads nothing.
func (r *Remote) UpdateJoin(f *NodeFile) (output string, err error) {
	if r.installed == "" || !r.isMember {
		return "", fmt.Errorf("it is not node %s", f.Name)
	}
	if err := r.Prepare(nil); err != nil {
		return "", err
	}
	return r.Send(Request{Step: StepUpdateJoin, Node: f})
}

// Send has the machine's weir do what a request says, and returns what it has printed.
func (r *Remote) Send(req Request) (string, error) {
	text, err := json.Marshal(req)
	if err != nil {
		return "", err
	}
	// printf is a shell builtin, so the keys in the request never appear in a process's arguments
	// or in a file.
	return r.shell.Run(fmt.Sprintf("printf %%s %s | %s setup remote", shellquote.Word(string(text)), r.program))
}

// aptGet is the apt-get command line. It waits up to ten minutes for another run of apt, which is
// common on a cloud machine that has just booted.
const aptGet = "DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=l apt-get -qq -y -o DPkg::Lock::Timeout=600"

// aptUpdate runs apt-get update, and retries while the package lists are locked. apt's own lock
// timeout does not cover that lock.
const aptUpdate = `for _ in $(seq 300); do ` + aptGet + ` update >log 2>&1 && break; grep -q 'Could not get lock' log || break; sleep 2; done`

// finishDpkg is a script that completes an interrupted dpkg run, because apt refuses to work until
// that is done.
const finishDpkg = `[ -z "$(ls /var/lib/dpkg/updates)" ] || DEBIAN_FRONTEND=noninteractive dpkg --configure -a >log 2>&1 || :`

// Install installs the weir that Prepare has uploaded. On a worker it also installs git, git-lfs, runc and
// slirp4netns if they are missing. The returned text says which of these were installed and which
// failed.
func (r *Remote) Install(isWorker bool) (output string, err error) {
	install := "dnf -q -y install"
	onlyNeeded := "--setopt=install_weak_deps=False"
	repair := ":"
	refresh := ":"
	if r.manager == "apt-get" {
		install = aptGet + " install --no-remove --allow-downgrades"
		onlyNeeded = "--no-install-recommends"
		repair = finishDpkg
		refresh = aptUpdate
	}
	switch {
	case r.packageFile != "":
		_, err = r.shell.Run(fmt.Sprintf("%s\n%s %s ./%s", repair, install, onlyNeeded, r.packageFile))
	case r.program != r.installed:
		_, err = r.Send(Request{Step: StepInstallProgram})
	}
	if err != nil {
		return "", fmt.Errorf("install weir: %w", err)
	}
	if !isWorker || r.manager == "" {
		return "", nil
	}
	return r.shell.Run(`refreshed=
for name in git git-lfs runc slirp4netns; do
	! command -v $name >/dev/null || continue
	[ -n "$refreshed" ] || { ` + repair + "; " + refresh + `; }
	refreshed=yes
	` + install + ` $name >log 2>&1 && echo "installed $name" || echo "warning: could not install $name: $(tail -n 1 log)"
done`)
}
