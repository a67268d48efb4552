package mtls

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"

	"github.com/weirbuild/weir/internal/sys/osfile"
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
// either its old or its new content.
func WriteSecret(path string, data []byte) error {
	return writeFile(path, data, secretMode, 0)
}

// CreateSecret is like WriteSecret, but returns an error that wraps fs.ErrExist if the file exists.
func CreateSecret(path string, data []byte) error {
	return writeFile(path, data, secretMode, osfile.MustBeNew)
}

func writeFile(path string, data []byte, mode fs.FileMode, flags osfile.WriteFlags) error {
	if err := osfile.WriteFile(path, data, mode, flags|osfile.Durable); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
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
		return nil, fmt.Errorf("read %s: other users of this machine can read this secret (mode %04o): "+
			"run chmod 600 %s, or mount it with mode 0440",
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
