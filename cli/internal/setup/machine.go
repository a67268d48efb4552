package setup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/internal/smallfile"
	"github.com/weirbuild/weir/proto/mtls"
)

// The places that the package and its units use.
const (
	configDir   = "/etc/weir"
	examplesDir = "/usr/share/weir" // the configurations that a first installation copies
	tlsDir      = "/etc/weir/tls"
	workerCap   = "/etc/weir/worker.cap"
	nodeDataDir = "/var/lib/weir"
)

// A worker's state directory and work directory.
const (
	WorkerState = "/var/lib/weir-worker"
	WorkerWork  = "/var/lib/weir-work"
)

// BuildAccount is the user that the package creates for jobs.
const BuildAccount = "weir-build"

// Machine is the file system of the machine that is being set up.
type Machine struct {
	Root     string // "/", except in tests
	UID, GID int    // of the user that nodes run as
	Notify   func(format string, args ...any)
}

func (m Machine) underRoot(name string) string { return filepath.Join(m.Root, name) }

// readIfExists returns nil for a file that does not exist.
func (m Machine) readIfExists(name string) ([]byte, error) {
	text, err := smallfile.Read(m.underRoot(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

// checkNoData refuses a directory that an earlier node or worker has used.
func (m Machine) checkNoData(dir, of string) error {
	entries, err := os.ReadDir(m.underRoot(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), ".weir-check-") { // from an interrupted check of the machine
			return fmt.Errorf("%s has the data of an earlier %s, which may belong to another cluster: move its content away if you no longer need it", dir, of)
		}
	}
	return nil
}

// config is a configuration file that is to be installed.
type config struct {
	name     string            // in configDir
	text     string            // for a machine that has none, or the package's example
	required map[string]string // what an edited file must set to be kept
}

// checkConfig reports whether the machine has an edited configuration, which must stay. It refuses
// one that would not work.
func (m Machine) checkConfig(c config) (isEdited bool, err error) {
	file := configDir + "/" + c.name
	have, err := m.readIfExists(file)
	if err != nil {
		return false, err
	}
	example, _ := m.readIfExists(examplesDir + "/" + c.name) // without it, every file counts as edited
	if len(have) == 0 || string(have) == c.text || bytes.Equal(have, example) {
		return false, nil
	}
	for key, want := range c.required {
		if got, _ := m.Setting(c.name, key); got != want {
			return true, fmt.Errorf("%s has settings of its own, without `%s: %s`: edit it, or move it away to get a new one", file, key, want)
		}
	}
	return true, nil
}

// installConfig writes a configuration, unless checkConfig has found an edited one.
func (m Machine) installConfig(c config, isEdited bool) error {
	file := configDir + "/" + c.name
	if isEdited {
		m.Notify("kept %s, which has other settings", file)
		return nil
	}
	if have, _ := m.readIfExists(file); string(have) == c.text { // its time tells whether the service has read it
		return nil
	}
	if _, err := os.Stat(m.underRoot(configDir)); errors.Is(err, fs.ErrNotExist) {
		if err := errors.Join(os.MkdirAll(m.underRoot(configDir), 0o755), os.Chmod(m.underRoot(configDir), 0o755)); err != nil { // whatever the umask
			return err
		}
	}
	if err := mtls.WriteSecret(m.underRoot(file), []byte(c.text)); err != nil {
		return err
	}
	return os.Chmod(m.underRoot(file), 0o644)
}

// Setting returns the value of a key in node.yaml or worker.yaml, and whether the file sets it.
func (m Machine) Setting(name, key string) (value string, isSet bool) {
	node, isSet := m.readSettings(name)[key]
	return node.Value, isSet
}

func (m Machine) readSettings(name string) map[string]yaml.Node {
	text, _ := m.readIfExists(configDir + "/" + name) // the service explains what is wrong with a file
	return parseSettings(text)
}
