package setup

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

// PreviousProgram is where an upgrade keeps the PlainProgram that it has replaced.
const PreviousProgram = PlainProgram + ".previous"

// Upgrade describes a new weir that has been copied to a machine. The methods in this file use only
// commands that existing releases already have, because the "new" weir may be an older release that
// the cluster is rolling back to.
type Upgrade struct {
	New         Build
	Installed   Build // the build that the machine's first service would start now
	UsesPackage bool  // the machine has weir's package, and is to get the new one
	UsesPlain   bool  // a service runs PlainProgram, which is to be replaced
	// IsPathHidden is set if an unused PlainProgram of another build hides the package's weir in
	// PATH.
	IsPathHidden bool
}

// packageCommands are the scripts for one kind of package. The new one is weir.deb or weir.rpm.
type packageCommands struct {
	isPresent string // succeeds if weir's package is present, even if only partly installed
	isCurrent string // succeeds if the new package's version is completely installed
	install   string // install also downgrades, reinstalls the same version, and repairs an interrupted installation.
}

// awaitLock defines a shell function that retries a command for up to ten minutes while another
// installation holds the package database's lock. dpkg never waits for that lock, and rpm waits
// only at a terminal.
const awaitLock = `await_lock() {
	tries=0
	until "$@" >log 2>&1; do
		tries=$((tries + 1))
		if [ $tries = 600 ] || ! grep -q -e 'locked by another' -e 'transaction lock .*temporarily unavailable' log; then cat log; exit 1; fi
		sleep 1
	done
}
`

// commandsByManager has the scripts for each package manager. They call dpkg and rpm directly,
// because apt and dnf would skip a different build of the installed version. dpkg --install clears
// a hold on the package, so the script restores it.
var commandsByManager = map[string]packageCommands{
	"apt-get": {
		isPresent: `dpkg-query -W -f '${db:Status-Status}\n' weir | grep -qvx -e not-installed -e config-files`,
		isCurrent: `[ "$(dpkg-query -W -f '${db:Status-Status} ${Version}' weir)" = "installed $(dpkg-deb -f weir.deb Version)" ]`,
		install: awaitLock + `selection=$(dpkg --get-selections weir)
await_lock env DEBIAN_FRONTEND=noninteractive dpkg --force-confold --install weir.deb
case $selection in *hold) echo "$selection" | dpkg --set-selections ;; esac`,
	},
	"dnf": {
		isPresent: `rpm -q weir`,
		isCurrent: `[ "$(rpm -q weir)" = "$(rpm -qp weir.rpm)" ]`,
		install:   awaitLock + `await_lock rpm --upgrade --force weir.rpm`,
	},
}

// TryUpgradeLock locks the machine against other upgrades, renewals and removals until Close. If
// the lock is already held, it returns the process id of the holder's shell.
func (r *Remote) TryUpgradeLock() (holder string, err error) {
	return r.shell.TryLock("/run/weir-upgrade.lock")
}

// StageUpgrade uploads the package that fits the machine, or else the running program, to the
// remote shell's directory. programs are the executables that the machine's services start. The
// kind of installation does not change: a machine without the package gets only the executable from
// the package. A machine that cannot open packages always gets the running program.
func (r *Remote) StageUpgrade(packages, programs []string) (u *Upgrade, err error) {
	if len(packages) > 0 && r.TakesPackages() {
		err = r.unpackPackage(packages)
	} else {
		err = r.copyProgram()
	}
	if err != nil {
		return nil, err
	}
	if _, err := r.shell.Run("./weir --version"); err != nil {
		return nil, fmt.Errorf("the new weir does not run on its processor (%s) or system: %s: %w", r.arch, r.adviseOnProgram("give the right --package"), err)
	}
	u = &Upgrade{UsesPlain: slices.Contains(programs, PlainProgram)}
	if u.New, err = r.readBuild("weir"); err != nil {
		return nil, err
	}
	if u.Installed, err = r.readBuild(programs[0]); err != nil {
		return nil, err
	}
	plain, err := r.readBuild(PlainProgram)
	if err != nil {
		return nil, err
	}
	u.IsPathHidden = !u.UsesPlain && plain.Sum != "" && plain.Sum != u.New.Sum
	return u, r.decideOnPackage(u, slices.Contains(programs, PackagedProgram))
}

// decideOnPackage sets u.UsesPackage. isNeeded says that a service runs the packaged executable.
// That file is only replaced by a package, so it is an error if none was given, unless the file is
// already the new build.
func (r *Remote) decideOnPackage(u *Upgrade, isNeeded bool) error {
	hasPackage, err := r.runCondition(commandsByManager[r.manager].isPresent)
	if err != nil {
		return err
	}
	u.UsesPackage = r.packageFile != "" && (hasPackage || isNeeded)
	if u.UsesPackage || !isNeeded {
		return nil
	}
	installed, err := r.readBuild(PackagedProgram)
	if err == nil && installed.Sum != u.New.Sum {
		err = fmt.Errorf("it runs the package's %s: %s", PackagedProgram, r.adviseOnProgram("give the new package with --package"))
	}
	return err
}

// runCondition reports whether a shell command succeeds on the machine. It returns false for an
// empty command.
func (r *Remote) runCondition(command string) (bool, error) {
	if command == "" {
		return false, nil
	}
	output, err := r.shell.Run("if { " + command + "; } >/dev/null 2>&1; then echo yes; fi")
	return output == "yes", err
}

// IsUpgradeInstalled reports whether the machine's services would start with the new weir.
func (r *Remote) IsUpgradeInstalled(u *Upgrade) (bool, error) {
	needsPackage, err := r.needsPackage(u)
	if err != nil {
		return false, err
	}
	needsPlain, err := r.needsPlain(u)
	return !needsPackage && !needsPlain, err
}

func (r *Remote) needsPackage(u *Upgrade) (bool, error) {
	if !u.UsesPackage {
		return false, nil
	}
	isCurrent, err := r.runCondition(commandsByManager[r.manager].isCurrent)
	if err != nil {
		return false, err
	}
	installed, err := r.readBuild(PackagedProgram)
	return !isCurrent || installed.Sum != u.New.Sum, err
}

func (r *Remote) needsPlain(u *Upgrade) (bool, error) {
	if !u.UsesPlain {
		return false, nil
	}
	installed, err := r.readBuild(PlainProgram)
	return installed.Sum != u.New.Sum, err
}

// InstallUpgrade installs the new weir, skipping any part that is already done. It restarts
// nothing. isOldSound says that the currently installed program has been seen to work. Only then
// does that program replace an existing PreviousProgram.
func (r *Remote) InstallUpgrade(u *Upgrade, isOldSound bool) error {
	needsPackage, err := r.needsPackage(u)
	if err == nil && needsPackage { // the variable keeps the package's script from restarting the worker
		_, err = r.shell.Run("export WEIR_SETUP_UPGRADE=1\n" + commandsByManager[r.manager].install)
	}
	if err != nil {
		return fmt.Errorf("install the package: %w", err)
	}
	needsPlain, err := r.needsPlain(u)
	if err == nil && needsPlain {
		_, err = r.shell.Run(fmt.Sprintf(`trap 'rm -f %[1]s.new' EXIT
install -m 755 weir %[1]s.new; sync %[1]s.new
if [ -e %[1]s ] && { %[3]t || [ ! -e %[2]s ]; }; then ln -f %[1]s %[2]s; fi
mv -f %[1]s.new %[1]s`, PlainProgram, PreviousProgram, isOldSound))
	}
	if err != nil {
		return fmt.Errorf("install %s: %w", PlainProgram, err)
	}
	return nil
}

var supportedLevel = lazyregexp.New(`this program supports (\d+)`)

// ReadStagedLevel returns the newest feature level of the weir that StageUpgrade has copied.
func (r *Remote) ReadStagedLevel() (uint32, error) { return r.readFeatureLevel("./weir") }

// ReadPreparedLevel returns the newest feature level of the weir that Prepare has chosen.
func (r *Remote) ReadPreparedLevel() (uint32, error) { return r.readFeatureLevel(r.program) }

// readFeatureLevel returns the highest feature level that a weir executable on the machine
// supports. No command prints that level. So it has the program inspect a snapshot with an
// impossibly high level: every release that has snapshots names its own level in the error.
func (r *Remote) readFeatureLevel(program string) (uint32, error) {
	var probe bytes.Buffer
	if err := backup.Write(&probe, &pb.SnapshotFile{FeatureLevel: math.MaxUint32}, strings.NewReader("")); err != nil {
		return 0, err
	}
	if err := r.shell.Upload("probe.snap", &probe, int64(probe.Len())); err != nil {
		return 0, err
	}
	output, err := r.shell.Run(program + " snapshot inspect probe.snap || :")
	if err != nil {
		return 0, err
	}
	found := supportedLevel.FindStringSubmatch(output)
	if found == nil {
		return 0, errors.New("the new weir does not tell its feature level: install it by hand, as docs/operate/upgrade.md says")
	}
	level, err := strconv.ParseUint(found[1], 10, 32)
	return uint32(level), err
}
