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

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/mtls"
)

// The paths that weir's package and its systemd units use.
const (
	configDir   = "/etc/weir"
	examplesDir = "/usr/share/weir" // example configurations, which the package copies when first installed
	tlsDir      = "/etc/weir/tls"
	nodeEnvFile = "/etc/weir/node.env"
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
	UID, GID int    // the user and group that nodes run as
	Notify   func(format string, args ...any)
}

func (m Machine) underRoot(name string) string { return filepath.Join(m.Root, name) }

// readIfExists returns nil for a file that does not exist.
func (m Machine) readIfExists(name string) ([]byte, error) {
	text, err := osfile.ReadSmall(m.underRoot(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

// checkNoData returns an error if dir contains data. of says whose data it would be: "node" or
// "worker".
func (m Machine) checkNoData(dir, of string) error {
	entries, err := os.ReadDir(m.underRoot(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		// .weir-check-* entries are left by an interrupted check of the machine.
		if e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), ".weir-check-") {
			return fmt.Errorf("%s has the data of an earlier %s, which may belong to another cluster: "+
				"move its content away if you no longer need it", dir, of)
		}
	}
	return nil
}

// config is a configuration file that is to be installed.
type config struct {
	name     string            // file name in configDir
	text     string            // content to write if the file is missing or is the package's example
	required map[string]string // settings that an edited file must have to be accepted
}

// checkConfig reports whether the operator has edited the configuration file, which must then be
// kept. It returns an error if an edited file lacks a required setting.
func (m Machine) checkConfig(c config) (isEdited bool, err error) {
	file := configDir + "/" + c.name
	have, err := m.readIfExists(file)
	if err != nil {
		return false, err
	}
	if string(have) == c.text || !m.hasOwnConfig(c.name) {
		return false, nil
	}
	for key, want := range c.required {
		if got, _ := m.Setting(c.name, key); got != want {
			return true, fmt.Errorf("%s has settings of its own, without `%s: %s`: edit it, or move it away to get a new one", file, key, want)
		}
	}
	return true, nil
}

// hasOwnConfig reports whether the machine has a configuration file that is neither empty nor the package's example.
func (m Machine) hasOwnConfig(name string) bool {
	have, _ := m.readIfExists(configDir + "/" + name)      // checkConfig reports the error
	example, _ := m.readIfExists(examplesDir + "/" + name) // A machine without the package has no example.
	return len(have) > 0 && !bytes.Equal(have, example)
}

// installConfig writes a configuration, unless checkConfig has found an edited one.
func (m Machine) installConfig(c config, isEdited bool) error {
	if err := m.makeConfigDir(); err != nil {
		return err
	}
	file := configDir + "/" + c.name
	if isEdited {
		m.Notify("kept %s, which has other settings", file)
		return nil
	}
	if have, _ := m.readIfExists(file); string(have) == c.text {
		// Do not rewrite an unchanged file, because its modification time is used to tell whether
		// the service needs a restart.
		return nil
	}
	if err := mtls.WriteSecret(m.underRoot(file), []byte(c.text)); err != nil {
		return err
	}
	return os.Chmod(m.underRoot(file), 0o644)
}

// makeConfigDir makes the directory of the configuration, or lets the services enter one that root has made
// under a strict umask.
func (m Machine) makeConfigDir() error {
	dir := m.underRoot(configDir)
	info, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755)) // Chmod ignores the umask
	}
	if err != nil || info.Mode()&0o011 != 0 {
		return err
	}
	if err := errors.Join(m.protectEnvFile(nodeEnvFile), m.protectEnvFile(backupEnvFile)); err != nil {
		return err
	}
	m.Notify("let the services enter %s", configDir)
	return os.Chmod(dir, info.Mode()|0o011)
}

// Setting returns the value of a key in node.yaml or worker.yaml, and whether the file sets it.
func (m Machine) Setting(name, key string) (value string, isSet bool) {
	node, isSet := m.readSettings(name)[key]
	return node.Value, isSet
}

func (m Machine) readSettings(name string) map[string]yaml.Node {
	// Ignore the error: the service itself reports an unreadable configuration.
	text, _ := m.readIfExists(configDir + "/" + name)
	return parseSettings(text)
}
