package setup

import (
	"context"
	"embed"
	"errors"
	"io/fs"
	"os"
	"os/user"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// Where the package and InstallProgram put weir.
const (
	PackagedProgram = "/usr/bin/weir"
	PlainProgram    = "/usr/local/bin/weir"
)

// units holds the systemd units that weir setup installs. The units of the node and the worker are
// copies of the files in examples/systemd.
//
//go:embed units
var units embed.FS

// InstallProgram installs the running executable as PlainProgram, together with the users,
// directories and systemd units that the package would create. It does not overwrite existing
// units.
func InstallProgram(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	program, err := os.ReadFile(self)
	if err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll("/usr/local/bin", 0o755), os.MkdirAll(configDir, 0o755)); err != nil {
		return err
	}
	if err := osfile.WriteFile(PlainProgram, program, 0o755, osfile.SoleWriter|osfile.Durable); err != nil {
		return err
	}
	for _, s := range []Service{NodeService, WorkerService} {
		if err := s.installUnit(ctx); err != nil {
			return err
		}
	}
	_, err = runTool(ctx, "systemctl", "daemon-reload")
	return err
}

func (s Service) installUnit(ctx context.Context) error {
	if _, err := user.Lookup(s.account); err != nil {
		group := []string{"--user-group"}
		if _, err := user.LookupGroup(s.account); err == nil {
			group = []string{"--gid", s.account}
		}
		args := append(group, "--system", "--home-dir", s.home, "--no-create-home", "--shell", "/usr/sbin/nologin", s.account)
		if _, err := runTool(ctx, "useradd", args...); err != nil {
			return err
		}
	}
	file := "/etc/systemd/system/" + s.Unit + ".service"
	if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text, err := units.ReadFile("units/" + s.Unit + ".service")
	if err != nil {
		return err
	}
	return osfile.WriteFile(file, text, 0o644, osfile.SoleWriter|osfile.Durable)
}
