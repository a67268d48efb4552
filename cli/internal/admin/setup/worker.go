package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/proto/capability"
)

// WorkerConfig is the name of a worker's configuration file.
const WorkerConfig = "worker.yaml"

// WorkerConfigPath is the full path of a worker's configuration file.
const WorkerConfigPath = configDir + "/" + WorkerConfig

// Worker describes a new worker. For a field with the zero value, the worker uses its own default.
type Worker struct {
	Capability capability.Capability
	Name       string
	Slots      int
	ExtraSlots int
	Teams      bool
	Containers bool   // the machine can run isolated containers
	Settings   string // extra settings, as YAML

	DeclinesTeams bool // a worker that has teams loses them; otherwise it keeps them, even if Teams is false
}

func workerConfig(w Worker) config {
	required := map[string]string{"connect": workerCap}
	name := "# name: w1  # default: the host's name"
	slots := "# slots: 8  # default: the number of processors"
	if w.Name != "" {
		required["name"] = w.Name
		name = fmt.Sprintf("name: %q", w.Name)
	}
	if w.Slots != 0 {
		required["slots"] = strconv.Itoa(w.Slots)
		slots = fmt.Sprintf("slots: %d", w.Slots)
	}
	if w.ExtraSlots != 0 {
		slots += fmt.Sprintf("\nextra-slots: %d  # only for weir exec and weir shell", w.ExtraSlots)
	}
	if w.Teams {
		required["teams"] = "true"
	}
	containers := "# allow-sandbox: true  # off, as this machine could not isolate containers\n# allow-obuilder: true"
	if w.Containers {
		containers = "allow-sandbox: true\nallow-obuilder: true"
	}
	return config{WorkerConfig, appendSettings(strings.Join([]string{
		"# From weir setup. The keys are the flags of `weir worker`; see its --help.",
		"",
		"connect: " + workerCap,
		name,
		slots,
		"",
		"# Run commands on this machine, commands in containers (--image), and OBuilder jobs.",
		"# For Dockerfiles, see docker. `weir worker check` says what works here.",
		"allow-command: true",
		containers,
		"job-user: " + BuildAccount,
		"isolate: true",
		"",
		"# Clients that do not trust each other need teams. The worker then lends root's docker",
		"# login, and its git credentials and ssh keys, only to those that you name.",
		fmt.Sprint("teams: ", w.Teams),
		"# registry-logins-for: [ci]",
		"# git-credentials-for: [ci]",
		"",
		"state-dir: " + WorkerState,
		"work-dir: " + WorkerWork,
		"log-json: true",
		"",
	}, "\n"), w.Settings), required}
}

// IsWorker reports whether the machine has a worker's capability.
func (m Machine) IsWorker() bool {
	_, err := os.Stat(m.underRoot(workerCap))
	return err == nil
}

// IsNewWorker reports whether the machine has yet to become a worker. That is also so if the operator has only put the
// capability into its place.
func (m Machine) IsNewWorker() bool {
	hasNeverRun := m.checkNoData(WorkerState, "worker") == nil
	return !m.IsWorker() || (hasNeverRun && !m.hasOwnConfig(WorkerConfig))
}

// HasTeams reports whether the worker's configuration sets "teams: true". Such a worker checks by
// itself that the machine supports teams.
func (m Machine) HasTeams() bool {
	value, _ := m.Setting(WorkerConfig, "teams")
	return value == "true"
}

// workerChange is what InstallWorker has to do.
type workerChange struct {
	have       capability.Capability // the machine's current capability; zero if it has none
	config     config
	isEdited   bool
	isExtended bool // an unedited configuration is rewritten to enable containers, or to change teams
}

func (m Machine) planWorker(w Worker) (c workerChange, err error) {
	c.have, err = capability.Load(m.underRoot(workerCap))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = m.checkNoData(WorkerState, "worker")
	case err != nil:
	case !sharePin(c.have.Pins(), w.Capability.Pins()):
		err = fmt.Errorf("%s is for another cluster: if this machine has left it, stop weir-worker and move away that file and %s",
			workerCap, WorkerState)
	case c.have.Param(capability.ParamPool) != w.Capability.Param(capability.ParamPool):
		err = fmt.Errorf("this machine is already a worker of pool %s, and serves one pool: "+
			"to move it, first run `weir setup remove --delete-data` for it, or replace %s and restart weir-worker",
			c.have.Param(capability.ParamPool), workerCap)
	case !c.have.Token().Equal(w.Capability.Token()):
		err = fmt.Errorf("this machine is already a worker of pool %s, with another capability: "+
			"to change that, replace %s and restart weir-worker", c.have.Param(capability.ParamPool), workerCap)
	}
	if err != nil {
		return c, err
	}
	if err := m.checkLendsToNamed(w); err != nil {
		return c, err
	}
	if old, ok := m.readUneditedWorker(); ok && cmp.Or(w.Name, old.Name) == old.Name && cmp.Or(w.Slots, old.Slots) == old.Slots {
		now := old
		now.Teams = (old.Teams || w.Teams) && !w.DeclinesTeams
		now.Containers = old.Containers || w.Containers
		c.config = workerConfig(now)
		c.isExtended = c.config.text != workerConfig(old).text
		return c, nil
	}
	if w.Slots == 0 {
		w.ExtraSlots = 1
	}
	c.config = workerConfig(w)
	c.isEdited, err = m.checkConfig(c.config)
	switch {
	case c.isEdited && w.Teams && !m.HasTeams():
		err = fmt.Errorf("%w. To keep the worker without teams, add --teams=false", err)
	case c.isEdited && w.DeclinesTeams && m.HasTeams():
		err = fmt.Errorf("%s has settings of its own, with `teams: true`: edit it and restart weir-worker, or leave out --teams=false",
			WorkerConfigPath)
	}
	return c, err
}

// checkLendsToNamed returns an error if the worker is to get teams, with which it would refuse its '*'.
func (m Machine) checkLendsToNamed(w Worker) error {
	text, _ := m.readIfExists(WorkerConfigPath) // checkConfig reports the error
	if keys := findListsForAll(string(text)); w.Teams && len(keys) > 0 {
		return fmt.Errorf("a worker with teams lends no login to all clients: delete %s from %s, or add --teams=false",
			strings.Join(keys, " and "), WorkerConfigPath)
	}
	return nil
}

// readUneditedWorker reads the worker's settings back from its configuration. ok reports whether
// the file is still exactly as weir setup wrote it.
func (m Machine) readUneditedWorker() (w Worker, ok bool) {
	setting := func(key string) string { value, _ := m.Setting(WorkerConfig, key); return value }
	w = Worker{
		Name:       setting("name"),
		Teams:      m.HasTeams(),
		Containers: setting("allow-sandbox") == "true",
		Settings:   m.readAddedSettings(WorkerConfig),
	}
	// If the value is not a number, the comparison of the texts below fails.
	w.Slots, _ = strconv.Atoi(setting("slots"))
	w.ExtraSlots, _ = strconv.Atoi(setting("extra-slots"))
	have, _ := m.readIfExists(WorkerConfigPath)
	return w, string(have) == workerConfig(w).text
}

// CheckWorker returns the error that InstallWorker's checks would return, without changing
// anything. needsRestart reports that InstallWorker will change the configuration of an existing
// worker.
func (m Machine) CheckWorker(w Worker) (needsRestart bool, err error) {
	c, err := m.planWorker(w)
	return c.isExtended, err
}

// InstallWorker gives the machine a worker's capability and configuration.
func (m Machine) InstallWorker(w Worker) error {
	c, err := m.planWorker(w)
	if err != nil {
		return err
	}
	if err := m.installConfig(c.config, c.isEdited); err != nil {
		return err
	}
	if c.have.IsZero() {
		if added := m.readAddedSettings(WorkerConfig); added != "" {
			m.Notify("added these settings to %s: %s", WorkerConfigPath, ListSettingKeys(added))
		}
		return w.Capability.Save(m.underRoot(workerCap))
	}
	if c.have.Reveal() != w.Capability.Reveal() {
		m.Notify("kept %s, which is another version of this capability", workerCap)
	}
	return nil
}
