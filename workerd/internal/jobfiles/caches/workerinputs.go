package caches

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// hashPassed returns a hash of each value among variables of the form NAME=VALUE. The hashes need a key, because they
// are saved in the cluster, and a value may have a proxy's password.
func hashPassed(passed []string, key []byte) map[string]string {
	hashes := map[string]string{}
	for _, variable := range passed {
		name, _, _ := strings.Cut(variable, "=")
		mac := hmac.New(sha256.New, key)
		_, _ = mac.Write([]byte("pass-env " + variable)) // never fails
		hashes[name] = fmt.Sprintf("%.8x", mac.Sum(nil))
	}
	return hashes
}

// hashPrograms returns a hash of the names and sizes of the programs in each directory that has any. These are to a
// host what its digest is to an image. Times do not count, since they differ between hosts with the same packages.
func hashPrograms(dirs []string) map[string]string {
	self := statOwnProgram()
	hashes := map[string]string{}
	for _, dir := range dirs {
		var list []byte
		entries, _ := os.ReadDir(dir) // PATH may name directories that are missing
		for _, e := range entries {
			info, err := os.Stat(filepath.Join(dir, e.Name()))
			if err == nil && isProgram(info) && !isNamedWeir(e.Name()) && !os.SameFile(info, self) {
				list = fmt.Appendf(list, "%s\x00%d\x00", e.Name(), info.Size())
			}
		}
		if len(list) > 0 {
			hashes[dir] = hashText(string(list))
		}
	}
	return hashes
}

func isProgram(info fs.FileInfo) bool {
	if runtime.GOOS == "windows" {
		return slices.Contains([]string{".com", ".exe", ".bat", ".cmd"}, strings.ToLower(filepath.Ext(info.Name())))
	}
	return info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

// isNamedWeir reports whether a name is that of weir, or of a copy such as weir.previous. weir's own program does not
// count, or an upgrade would make all caches cold.
func isNamedWeir(name string) bool { return strings.HasPrefix(name+".", "weir.") }

// statOwnProgram returns nil if the worker's program cannot be found.
func statOwnProgram() fs.FileInfo {
	file, _ := os.Executable()
	info, _ := os.Stat(file)
	return info
}
