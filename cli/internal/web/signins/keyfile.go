package signins

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

const minKeyBytes = 32

// ErrShortKey is returned for a key file that is too short to be a random key.
var ErrShortKey = fmt.Errorf("it has fewer than %d bytes: delete it to get a new key", minKeyBytes)

// FromFile returns a keeper whose key is in a file, which it creates if necessary. Sign-outs are recorded
// beside it or, if that place is read-only, in fallbackDir. If neither can be written, FromFile fails, because
// a restart would undo sign-outs.
func FromFile(keyFile, fallbackDir, site string, warn func(error)) (*Keeper, error) {
	secret, err := readOrCreateKey(keyFile)
	if err != nil {
		return nil, fmt.Errorf("session key %s: %w", keyFile, err)
	}
	if info, err := os.Stat(keyFile); err == nil && info.Mode()&0o004 != 0 && runtime.GOOS != "windows" {
		warn(fmt.Errorf("every user may read the session key %s: run chmod o-r on it", keyFile))
	}
	k := newKeeper(secret, site)
	list := &k.signOuts
	list.files = []string{keyFile + signOutSuffix}
	if fallback := filepath.Join(fallbackDir, filepath.Base(list.files[0])); fallbackDir != "" && fallback != list.files[0] {
		list.files = append(list.files, fallback)
	}
	if err := list.mergeFiles(); err != nil {
		warn(fmt.Errorf("everybody must sign in again: %w", err))
		list.BeforeMs = time.Now().UnixMilli()
	}
	if err := list.saveFiles(); err != nil {
		return nil, err
	}
	return k, nil
}

func readOrCreateKey(file string) ([]byte, error) {
	secret, err := osfile.ReadSmall(file)
	if errors.Is(err, fs.ErrNotExist) {
		secret = []byte(rand.Text() + rand.Text() + "\n")
		if file, err = osfile.FindTarget(file); err != nil {
			return nil, err
		}
		if err = writePrivateFile(file, secret, osfile.MustBeNew); errors.Is(err, fs.ErrExist) { // another process was faster
			secret, err = osfile.ReadSmall(file)
		}
	}
	secret = bytes.TrimSpace(secret)
	if err == nil && len(secret) < minKeyBytes {
		err = ErrShortKey
	}
	return secret, err
}

// writePrivateFile writes and syncs a file, and makes its directory if necessary.
func writePrivateFile(file string, data []byte, flags osfile.WriteFlags) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return osfile.WriteFile(file, data, 0o600, flags|osfile.Durable)
}
