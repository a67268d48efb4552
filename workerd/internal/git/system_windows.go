package git

import (
	"fmt"
	"os"
	"path/filepath"
)

// newTraceFile returns a file for git's traces. Git opens it by its name.
func (c *clone) newTraceFile() (*os.File, error) {
	f, err := os.CreateTemp(c.dir, "input-")
	if err != nil {
		return nil, fmt.Errorf("make a file for git's traces: %w", err)
	}
	return f, nil
}

func nameTraceFile(f *os.File) string { return f.Name() }
func passTraceFile(*os.File) *os.File { return nil }

func closeTraceFile(f *os.File) {
	_ = f.Close() // it was only read
	_ = os.Remove(f.Name())
}

// systemSettings returns the git settings for Windows, which override the common ones. As the
// directory of hooks, /dev/null would be a path on the current drive, which any user can create.
func (s *Source) systemSettings() []string {
	return []string{"core.longpaths=true", "core.hooksPath=" + s.missingDir()}
}

// missingDir returns a directory that does not exist, and that no other user can make.
func (s *Source) missingDir() string { return filepath.Join(s.dir, "nonexistent") }

// listShellDirs returns where Git for Windows has sh and its tools, which must hide Windows' own find.
// Its git.exe is in cmd, bin or mingw64/bin.
func listShellDirs(git string) []string {
	for _, up := range []string{"..", "../.."} {
		dir := filepath.Join(filepath.Dir(git), up, "usr", "bin")
		if _, err := os.Stat(filepath.Join(dir, "sh.exe")); err == nil && filepath.Dir(filepath.Dir(dir)) != filepath.VolumeName(dir)+`\` {
			return []string{dir}
		}
	}
	return nil
}
