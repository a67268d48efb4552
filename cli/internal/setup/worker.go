package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/proto/capability"
)

// WorkerConfig is the name of a worker's configuration file.
const WorkerConfig = "worker.yaml"

// Worker describes a new worker. Zero values leave the choice to the worker.
type Worker struct {
	Capability capability.Capability
	Name       string
	Slots      int
}

func workerConfig(w Worker) config {
	required := map[string]string{"connect": workerCap}
	name, slots := "# name: w1  # default: the host's name", "# slots: 8  # default: the number of processors"
	if w.Name != "" {
		required["name"], name = w.Name, fmt.Sprintf("name: %q", w.Name)
	}
	if w.Slots != 0 {
		required["slots"], slots = strconv.Itoa(w.Slots), fmt.Sprintf("slots: %d", w.Slots)
	}
	return config{WorkerConfig, strings.Join([]string{
		"# From weir setup. The keys are the flags of `weir worker`; see its --help.",
		"",
		"connect: " + workerCap,
		name,
		slots,
		"",
		"# Run commands on this machine, and keep the builds apart. For builds in containers, see",
		"# allow-sandbox, allow-obuilder and docker. `weir worker check` says what works here.",
		"allow-command: true",
		"job-user: " + BuildAccount,
		"isolate: true",
		"",
		"state-dir: " + workerState,
		"work-dir: " + workerWork,
		"log-json: true",
		"",
	}, "\n"), required}
}

// InstallWorker gives the machine a worker's capability and configuration.
func (m Machine) InstallWorker(w Worker) error {
	have, err := capability.Load(m.path(workerCap))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = m.checkNoData(workerState, "worker")
	case err != nil:
	case !sharePin(have.Pins(), w.Capability.Pins()):
		err = fmt.Errorf("%s is for another cluster: if this machine has left it, stop weir-worker and move away that file and %s", workerCap, workerState)
	case !have.Token().Equal(w.Capability.Token()):
		err = fmt.Errorf("this machine is already a worker of pool %s, with another capability: to change that, replace %s and restart weir-worker", have.Param(capability.ParamPool), workerCap)
	}
	if err != nil {
		return err
	}
	c := workerConfig(w)
	isEdited, err := m.checkConfig(c)
	if err != nil {
		return err
	}
	if err := m.installConfig(c, isEdited); err != nil {
		return err
	}
	if have.IsZero() {
		return w.Capability.Save(m.path(workerCap))
	}
	if have.Reveal() != w.Capability.Reveal() {
		m.Notify("kept %s, which is another version of this capability", workerCap)
	}
	return nil
}
