package workerproc

import (
	"context"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf16"
	"unsafe"

	"github.com/spf13/pflag"
	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/engines"
)

var serviceName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,79}$`)

// startupTime is how long Install waits before it checks that the worker still runs. A worker that
// cannot run on this machine usually exits within this time.
const startupTime = 3 * time.Second

// Install creates the service, gives its account access to the worker's files, and starts it.
func (s Service) Install(out io.Writer) error {
	if !serviceName.MatchString(s.Name) {
		return cmdenv.UsageError("--name %q: use up to 80 letters, digits and any of ._-", s.Name)
	}
	dirs, files, err := s.readConfig()
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	manager, err := connectToServices()
	if err != nil {
		return err
	}
	defer func() { _ = manager.Disconnect() }()
	log := filepath.Join(dirs[0], "worker.log") // in the state directory; files[0], below, is the configuration
	account := `NT SERVICE\` + s.Name
	service, err := manager.CreateService(s.Name, program, mgr.Config{
		DisplayName: s.Name, Description: "weir build worker", StartType: mgr.StartAutomatic, ServiceStartName: account,
	}, "worker", "service", "run", "--name", s.Name, "--config", files[0], "--log", log)
	if errors.Is(err, windows.ERROR_SERVICE_EXISTS) {
		return cmdenv.UsageError("the service %s exists: remove it first with weir worker service remove, or give another --name", s.Name)
	} else if err != nil {
		return fmt.Errorf("create the service %s: %w", s.Name, err)
	}
	defer service.Close()
	const day = 24 * 60 * 60
	err = service.SetRecoveryActions([]mgr.RecoveryAction{{Type: mgr.ServiceRestart, Delay: 5 * time.Second}}, day)
	if err == nil {
		err = s.grantFiles(dirs, files)
	}
	if err == nil {
		err = service.Start()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("start the service %s, whose account must be able to run %s: %w", s.Name, program, err), service.Delete())
	}
	time.Sleep(startupTime)
	if status, err := service.Query(); err == nil && status.State == svc.Stopped {
		return errors.Join(cmdenv.UsageError("the worker has stopped, so the service %s was removed again: read %s",
			s.Name, log), service.Delete())
	}
	fmt.Fprintf(out, "Started the service %s, as %s.\nIts log is %s\n", s.Name, account, log)
	return nil
}

func connectToServices() (*mgr.Mgr, error) {
	manager, err := mgr.Connect()
	if errors.Is(err, windows.ERROR_ACCESS_DENIED) {
		return nil, cmdenv.UsageError("only administrators can manage services: use a terminal that you opened with \"Run as administrator\"")
	} else if err != nil {
		return nil, fmt.Errorf("connect to the service manager: %w", err)
	}
	return manager, nil
}

// readConfig checks the configuration as the worker will. It returns the state and work directories,
// and the configuration file followed by the files with credentials.
func (s Service) readConfig() (dirs, files []string, err error) {
	if s.Config == "" {
		return nil, nil, errors.New("--config is missing: write the worker's flags into a YAML file")
	}
	file, err := filepath.Abs(s.Config)
	if err != nil {
		return nil, nil, err
	}
	cfg := workerd.Default()
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	cfg.AddFlags(flags)
	x := engines.New(flags)
	cmdline.AddConfigFlag(flags)
	if err := errors.Join(flags.Set(cmdline.ConfigFlag, file), cmdline.LoadSettings(flags, nil)); err != nil {
		return nil, nil, err
	}
	if cfg.Connect == "" {
		return nil, nil, fmt.Errorf("%s has no key connect: name the file with the worker's capability", file)
	}
	files = []string{file}
	if !strings.Contains(cfg.Connect, "://") {
		files = append(files, strings.TrimPrefix(cfg.Connect, "@"))
	}
	if cfg.GitCredentials != "" {
		files = append(files, cfg.GitCredentials)
	}
	for _, path := range append([]string{cfg.StateDir, cfg.WorkDir}, files...) {
		if path != "" && !filepath.IsAbs(path) {
			return nil, nil, fmt.Errorf("%s: the path %s is not absolute, and a service starts in another directory", file, path)
		}
	}
	wrong := cfg.Complete()
	if err := errors.Join(wrong, x.Check(cfg)); err != nil {
		return nil, nil, err
	}
	dirs = []string{cfg.StateDir, cfg.WorkDir}
	for _, dir := range dirs {
		entries, _ := os.ReadDir(dir) // the directory may not exist yet
		if _, err := os.Stat(filepath.Join(dir, owndir.Mark)); err != nil && len(entries) > 0 {
			return nil, nil, fmt.Errorf("%s contains files that weir did not make, and the service needs it for itself: "+
				"choose a new or empty directory", dir)
		}
	}
	return dirs, files, nil
}

// grantFiles reserves directories and files for the service's account.
func (s Service) grantFiles(dirs, files []string) error {
	account, err := serviceAccount(s.Name)
	if err != nil {
		return err
	}
	administrators, err := windows.CreateWellKnownSid(windows.WinBuiltinAdministratorsSid)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	for _, path := range slices.Concat(dirs, files) {
		// Make the administrators the owner, because an owner can always change the access list.
		if err := windows.SetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION, administrators, nil, nil, nil); err != nil {
			return fmt.Errorf("give %s to the administrators: %w", path, err)
		}
		if err := osfile.ReserveFor(path, account); err != nil {
			return err
		}
	}
	return nil
}

// serviceAccount returns the identifier that Windows derives from a service's name, as sc showsid does.
func serviceAccount(name string) (*windows.SID, error) {
	var text []byte
	for _, unit := range utf16.Encode([]rune(strings.ToUpper(name))) {
		text = binary.LittleEndian.AppendUint16(text, unit)
	}
	sum := sha1.Sum(text)
	sid := "S-1-5-80"
	for part := range slices.Chunk(sum[:], 4) {
		sid += fmt.Sprint("-", binary.LittleEndian.Uint32(part))
	}
	return windows.StringToSid(sid)
}

// Remove stops the service, waits for its jobs, and deletes it.
func (s Service) Remove(ctx context.Context, out io.Writer) error {
	manager, err := connectToServices()
	if err != nil {
		return err
	}
	defer func() { _ = manager.Disconnect() }()
	service, err := manager.OpenService(s.Name)
	if errors.Is(err, windows.ERROR_SERVICE_DOES_NOT_EXIST) {
		return cmdenv.UsageError("there is no service %s: check --name", s.Name)
	} else if err != nil {
		return fmt.Errorf("open the service %s: %w", s.Name, err)
	}
	defer service.Close()
	if line, err := readCommandLine(service); err != nil {
		return fmt.Errorf("read the service %s: %w", s.Name, err)
	} else if !strings.Contains(line, " worker service run ") {
		return cmdenv.UsageError("weir did not install the service %s, and leaves it alone: check --name", s.Name)
	}
	if err := stopService(ctx, service, out); err != nil {
		return fmt.Errorf("stop the service %s: %w", s.Name, err)
	}
	if err := service.Delete(); err != nil {
		return fmt.Errorf("remove the service %s: %w", s.Name, err)
	}
	fmt.Fprintf(out, "Removed the service %s. Its files are still there.\n", s.Name)
	return nil
}

// readCommandLine returns a service's command line. It does not use service.Config, which asks for
// more and fails under Wine.
func readCommandLine(service *mgr.Service) (string, error) {
	var buffer struct {
		windows.QUERY_SERVICE_CONFIG
		_ [8 << 10]byte // room for the strings that the struct points to; the documented maximum
	}
	var needed uint32
	if err := windows.QueryServiceConfig(service.Handle, &buffer.QUERY_SERVICE_CONFIG, uint32(unsafe.Sizeof(buffer)), &needed); err != nil {
		return "", err
	}
	return windows.UTF16PtrToString(buffer.BinaryPathName), nil
}

func stopService(ctx context.Context, service *mgr.Service, out io.Writer) error {
	for {
		status, err := service.Query()
		if err != nil || status.State == svc.Stopped {
			return err
		}
		if status.State == svc.Running {
			fmt.Fprintln(out, "Waiting for the worker's jobs to finish.")
			_, err := service.Control(svc.Stop)
			if err != nil && !errors.Is(err, windows.ERROR_SERVICE_NOT_ACTIVE) && !errors.Is(err, windows.ERROR_SERVICE_CANNOT_ACCEPT_CTRL) {
				return err
			}
		}
		if err := retry.Sleep(ctx, 500*time.Millisecond); err != nil {
			return err
		}
	}
}
