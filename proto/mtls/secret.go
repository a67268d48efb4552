package mtls

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/weirbuild/weir/internal/fsutil"
)

// hasModes reports whether files have Unix modes. On Windows, the folder decides who can read a
// file.
const hasModes = runtime.GOOS != "windows"

const (
	secretMode fs.FileMode = 0o600
	publicMode fs.FileMode = 0o644

	// maxSecretSize is how much ReadSecret reads, in bytes.
	maxSecretSize = 1 << 20
)

// WriteSecret writes a file that only its owner may read (mode 0600). After a crash, the file has
// either its old content or the new one.
func WriteSecret(path string, data []byte) error {
	return writeFile(path, data, secretMode, os.Rename)
}

// CreateSecret is like WriteSecret, but returns an error that wraps fs.ErrExist if the file exists.
func CreateSecret(path string, data []byte) error {
	return writeFile(path, data, secretMode, os.Link)
}

// writeFile writes a temporary file next to path, syncs it, and then moves it into place.
func writeFile(path string, data []byte, mode fs.FileMode, place func(from, to string) error) (err error) {
	dir := filepath.Dir(path)
	f, err := os.CreateTemp(dir, "."+filepath.Base(path)+".*") // CreateTemp makes files 0600
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	defer func() {
		if e := os.Remove(f.Name()); e != nil && !errors.Is(e, fs.ErrNotExist) && err == nil {
			err = fmt.Errorf("write %s: %w", path, e)
		}
	}()
	_, err = f.Write(data)
	if err == nil {
		err = errors.Join(f.Chmod(mode), f.Sync())
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := place(f.Name(), path); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return fsutil.SyncDir(dir)
}

// ReadSecret reads a file of at most 1 MiB. It refuses a file that other users can read or write.
// The file's group may read it, because secrets are often mounted that way.
func ReadSecret(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if hasModes && info.Mode().Perm()&0o007 != 0 {
		return nil, fmt.Errorf("read %s: other users of this machine can read this secret (mode %04o): run chmod 600 %s, or mount it with mode 0440",
			path, info.Mode().Perm(), path)
	}
	var data bytes.Buffer
	n, err := io.Copy(&data, io.LimitReader(f, maxSecretSize+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	if n > maxSecretSize {
		return nil, fmt.Errorf("read %s: longer than %d bytes: this is not the right file", path, maxSecretSize)
	}
	return data.Bytes(), nil
}
