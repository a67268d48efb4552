// Package statedir opens and locks a worker's state directory, and keeps the worker's identity in it.
// The journal and the spool, which are in that directory too, have their own packages.
package statedir

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/dataformat"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// The files of a state directory, beside the journal and the spool.
const (
	lockFile        = "lock"
	KeyFile         = "instance-key"
	ClusterFile     = "cluster.json"
	CacheHintsFile  = "remains.json"
	SpoolDir        = "spool"
	UpdateErrorFile = "update-error"

	KeySize = 32 // bytes
)

// Dir holds a worker's identity across restarts. Only one process can use it at a
// time.
type Dir struct {
	path    string
	lock    *os.File
	Key     []byte // the instance key: a secret that proves to the cluster that this is the same worker as before
	Cluster Cluster
}

// Cluster identifies the worker's cluster and its latest addresses.
type Cluster struct {
	Version   int      `json:"version"` // of the file's format; 0: written before versions existed
	ID        string   `json:"cluster_id"`
	Addresses []string `json:"addresses"`
}

const clusterVersion = 1

// stateLayout lets a state directory have other files, such as the capability, unless a new
// worker would overwrite them.
var stateLayout = owndir.Layout{
	Mode:  0o700,
	Holds: isStateFile,
	Shared: func(dir string) bool {
		if _, err := os.Lstat(filepath.Join(dir, KeyFile)); err == nil {
			return true
		}
		for name := range stateFileStarts {
			if _, err := os.Lstat(filepath.Join(dir, name)); err == nil && !isStateFile(filepath.Join(dir, name)) {
				return false
			}
		}
		return true
	},
}

// stateFileStarts has, for each file that a worker overwrites, a pattern that matches the beginning
// of the file if a worker wrote it.
var stateFileStarts = map[string]*lazyregexp.Regexp{
	lockFile:    lazyregexp.New(`^\d*\s*$`),
	"journal":   lazyregexp.New(`^weir worker journal `),
	ClusterFile: lazyregexp.New(`"cluster_id"`),
}

func isStateFile(path string) bool {
	start := stateFileStarts[filepath.Base(path)]
	if info, err := os.Lstat(path); start == nil || err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 64))
	return err == nil && start.Match(text)
}

// Open opens the state directory, or creates it, and locks it. If givenKey is set, it replaces the instance key.
func Open(path string, givenKey []byte, log hclog.Logger) (*Dir, error) {
	if err := checkDir(path); err != nil {
		return nil, err
	}
	if err := stateLayout.Claim(path); err != nil {
		return nil, misconfig.Path(fmt.Errorf("open state directory (--state-dir): %w", err))
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	s := &Dir{path: path, lock: lock}
	if s.Key, err = instanceKey(filepath.Join(path, KeyFile), givenKey, log); err == nil {
		s.Cluster, err = readCluster(filepath.Join(path, ClusterFile), log)
	}
	if err != nil {
		return nil, errors.Join(err, osfile.UnlockAndClose(lock))
	}
	return s, nil
}

func checkDir(path string) error {
	if err := owndir.Make(path, 0o700); err != nil { // owndir.Make lets jobs traverse the parents that it creates.
		return misconfig.Path(fmt.Errorf("make state directory: %w", err))
	}
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("open state directory: %w", err)
	}
	if !info.IsDir() {
		return misconfig.Errorf("open state directory: %s is not a directory: check --state-dir", path)
	}
	return checkPrivate(path, info)
}

// lockDir makes sure that no other worker uses the directory. The lock ends with the
// process.
func lockDir(path string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(path, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock state directory: %w", err)
	}
	if err := osfile.TryLockFile(f); err != nil {
		holder, _ := os.ReadFile(f.Name()) // the holder's pid is only for the message
		_ = f.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock state directory: another worker (pid %s) uses %s: give each worker its own --state-dir",
				strings.TrimSpace(string(holder)), path)
		}
		return nil, fmt.Errorf("lock state directory %s: %w", path, err)
	}
	// Overwriting needs no new disk block, so a full disk does not stop a restart.
	n, err := fmt.Fprintln(f, os.Getpid())
	if err == nil {
		err = f.Truncate(int64(n))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock state directory: %w", err), f.Close())
	}
	return f, nil
}

// ReadInstanceKey returns the instance key in a state directory, or nil if it is missing or damaged.
func ReadInstanceKey(dir string) ([]byte, error) {
	key, err := mtls.ReadSecret(filepath.Join(dir, KeyFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open instance key: %w", err)
	}
	if len(key) != KeySize || bytes.Equal(key, make([]byte, KeySize)) {
		return nil, nil
	}
	return key, nil
}

// instanceKey stores the given key, if any. Otherwise it reads the worker's key, or makes one if it is
// missing, cut short or all zeros.
func instanceKey(path string, given []byte, log hclog.Logger) ([]byte, error) {
	key, err := mtls.ReadSecret(path)
	if given != nil && !bytes.Equal(key, given) {
		key = given
		err = mtls.WriteSecret(path, given)
	}
	isDamaged := err == nil && (len(key) < KeySize || bytes.Equal(key, make([]byte, KeySize)))
	if isDamaged {
		log.Warn("the instance key is damaged: "+
			"making a new one, which gets this worker's name once the old one's leases have expired", "file", path)
	}
	if isDamaged || errors.Is(err, fs.ErrNotExist) {
		key = make([]byte, KeySize)
		rand.Read(key) // never fails
		err = mtls.WriteSecret(path, key)
	}
	if err != nil {
		return nil, fmt.Errorf("open instance key: %w", err)
	}
	if len(key) != KeySize {
		return nil, fmt.Errorf("open instance key %s: it has %d bytes, not %d: "+
			"restore it from a backup, or remove it and run 'weir worker forget' for this worker's name",
			path, len(key), KeySize)
	}
	return key, nil
}

func readCluster(path string, log hclog.Logger) (c Cluster, err error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err == nil && !json.Valid(b) {
		log.Warn("ignoring a damaged file: the worker looks for its cluster at the capability's addresses", "file", path)
		return c, nil
	}
	var head struct {
		Version int `json:"version"`
	}
	if err == nil {
		err = json.Unmarshal(b, &head)
	}
	if err == nil {
		if err := dataformat.Check(path, head.Version, clusterVersion); err != nil {
			return c, err
		}
		err = json.Unmarshal(b, &c)
	}
	if err != nil {
		return c, fmt.Errorf("read %s: %w; you can remove this file", path, err)
	}
	return c, nil
}

// SaveCluster stores the cluster's addresses if they have changed.
func (s *Dir) SaveCluster(now Cluster) error {
	if now.ID == s.Cluster.ID && slices.Equal(now.Addresses, s.Cluster.Addresses) {
		return nil
	}
	now.Version = clusterVersion
	b, err := json.MarshalIndent(now, "", "  ")
	if err != nil {
		return fmt.Errorf("encode cluster: %w", err)
	}
	if err := mtls.WriteSecret(filepath.Join(s.path, ClusterFile), append(b, '\n')); err != nil {
		return err
	}
	s.Cluster = now
	return nil
}

// Close unlocks the directory.
func (s *Dir) Close() error { return osfile.UnlockAndClose(s.lock) }

// UpdateError returns the error of the latest update, or "" if there was none.
func (s *Dir) UpdateError() (string, error) {
	text, err := os.ReadFile(filepath.Join(s.path, UpdateErrorFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.ToValidUTF8(string(text), ""), err
}

// SetUpdateError stores the error of the latest update, or with "" that there was none.
func (s *Dir) SetUpdateError(text string) error {
	file := filepath.Join(s.path, UpdateErrorFile)
	if text != "" {
		return mtls.WriteSecret(file, []byte(text))
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
