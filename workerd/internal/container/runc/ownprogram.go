//go:build linux

package runc

import (
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// ownProgram is the path of the running executable. It stays valid after an upgrade has replaced
// the file.
const ownProgram = "/proc/self/exe"

// ownProgramDir returns the directory that all containers with guests mount read-only. It is empty
// until a guest needs the worker's program. It then holds a copy, so that no flaw in a runtime lets
// a container change the worker's real executable.
func (s *Sandbox) ownProgramDir() string { return filepath.Join(s.pathTo("bundles"), "program") }

// mountOwnProgramDir adds ownProgramDir to the container's mounts. Call it before the container
// starts, since gVisor cannot add a mount later.
func (inst *instance) mountOwnProgramDir() error {
	dir := inst.ownProgramDir()
	inst.files = append(inst.files, mountEntry("bind", dir, path.Dir(container.OwnProgram), "bind", "ro", "rprivate", "nosuid", "nodev"))
	return errors.Join(os.MkdirAll(dir, 0o700), os.Chmod(dir, 0o755)) // Chmod overrides the umask
}

// provideOwnProgram copies the worker's program into ownProgramDir, unless it is there.
func (s *Sandbox) provideOwnProgram() error {
	s.copyingProgram.Lock()
	defer s.copyingProgram.Unlock()
	target := filepath.Join(s.ownProgramDir(), path.Base(container.OwnProgram))
	if _, err := os.Stat(target); err == nil {
		return nil
	}
	source, err := os.Open(ownProgram)
	if err != nil {
		return err
	}
	defer source.Close()
	if needsLoader(source) {
		return jobfault.Failed("the worker's program is linked dynamically, so it cannot run in a container: " +
			"install a release there, or build it with CGO_ENABLED=0")
	}
	draft := s.ownProgramDir() + ".draft"
	if err := writeProgram(draft, source); err != nil {
		return fmt.Errorf("copy the worker's program: %w", errors.Join(err, os.RemoveAll(draft)))
	}
	return os.Rename(draft, target)
}

func needsLoader(program io.ReaderAt) bool {
	file, err := elf.NewFile(program)
	return err == nil && slices.ContainsFunc(file.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP })
}

func writeProgram(name string, content io.Reader) error {
	syscall.ForkLock.RLock() // a concurrent fork would keep the program open for writing, so it could not be run
	defer syscall.ForkLock.RUnlock()
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Chmod(0o555), file.Close())
}
