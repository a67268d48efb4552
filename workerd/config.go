package workerd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/workerd/internal/daemon/credentials"
	"github.com/weirbuild/weir/workerd/internal/daemon/labels"
	"github.com/weirbuild/weir/workerd/internal/daemon/metricspages"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/logins"
)

// Config holds all settings of a worker.
type Config struct {
	// Required settings.
	Connect  string // a capability, or a file that holds one; empty: read $WEIR_CAPABILITY
	StateDir string

	HTTPProxy string // for the connections to the cluster; empty: none

	// The worker's identity.
	Name   string   // empty: the host's name
	Pool   string   // empty: the pool that the capability names
	Labels []string // name=value

	// How jobs run. The flags that select the kinds of job are in package engines.
	Slots         int
	ExtraSlots    int // additional slots, only for jobs with streams (weir exec and weir shell)
	JobUser       string
	PassEnv       []string
	WorkDir       string // empty: StateDir with the suffix "-work"
	JobPaths      string // auto, same or host
	Platform      string // of containers, OBuilder specs and Dockerfiles that name none; empty: the machine's
	UpdateCommand string // program that updates the worker; empty: the cluster cannot update this worker

	Lifetime

	// Tuning.
	Grace           time.Duration
	DrainWait       time.Duration
	LogLimit        int64          // bytes of a job's log; 0: only the pool's limit applies
	SpoolLimit      int64          // bytes of all logs that the cluster does not have yet
	GitCacheLimit   int64          // bytes of all git clones; 0: no limit
	CacheLimit      int64          // bytes of all job caches that are not in use; 0: no limit
	GitCredentials  string         // a file; empty: none
	GitClients      logins.Clients // may use the git logins of the worker's user; with nil, all may still use GitCredentials
	RegistryClients logins.Clients // may use the worker's registry logins
	MinFree         int64          // free bytes on disk that are needed to start a job; 0: no minimum
	HealthCheck     time.Duration  // interval between health checks; 0: no checks
	HealthCommand   string         // a program; empty: none
	MetricsListen   string
	MetricsPages    []string // NAME=URL
	LogLevel        string
	LogJSON         bool

	// Update, if set, updates the worker instead of UpdateCommand. It has no flag.
	Update func(context.Context) error
	// Page, if set, returns the named metrics page, and replaces the pages of this process and
	// machine. It has no flag.
	Page func(ctx context.Context, name string) (string, error)
	// IsAlive, if set, is asked when another process with the same instance key wants this worker's
	// name. It has no flag.
	IsAlive func(context.Context) bool
	// InstanceKey, if set, replaces the key in the state directory. It has 32 bytes, and no flag.
	InstanceKey []byte

	Version      string       // announced to the cluster; not a flag
	Revision     *pb.Revision // announced to the cluster; not a flag
	FeatureLevel uint32       // announced to the cluster; not a flag

	capability  capability.Capability // set by Complete
	keys        []seal.Key            // the capability's keys for sealed secrets; set by Complete
	file        string                // the capability's file, set by Complete; empty if the capability was given as text
	syncJournal func(*os.File) error  // nil: fdatasync
}

// DefaultMetricsListen is the default address of a worker's metrics.
const DefaultMetricsListen = "127.0.0.1:7002"

// Names of the metrics pages that every worker has.
const (
	MetricsPage = metricspages.MetricsPage
	HostPage    = metricspages.HostPage
)

// featureLevel is fsm.FeatureLevel, which this package may not import.
const featureLevel = 23

// Default returns the configuration that flags start from.
func Default() Config {
	return Config{
		Slots:         runtime.NumCPU(),
		JobPaths:      "auto",
		Grace:         10 * time.Second,
		DrainWait:     30 * time.Second,
		SpoolLimit:    4 << 30,
		GitCacheLimit: 20 << 30,
		MinFree:       256 << 20,
		HealthCheck:   5 * time.Minute,
		MetricsListen: DefaultMetricsListen,
		LogLevel:      "info",
		FeatureLevel:  featureLevel,
	}
}

// AddFlags adds a flag for each field.
func (c *Config) AddFlags(fs *pflag.FlagSet) {
	fs.StringVar(&c.Connect, "connect", c.Connect,
		"worker `capability`: a file, or its text, which other users can then see in ps (default: $"+credentials.EnvCapability+")")
	fs.StringVar(&c.HTTPProxy, "http-proxy", c.HTTPProxy,
		"reach the cluster through the HTTP proxy at this `URL`; one with a password belongs in the configuration file")
	fs.StringVar(&c.StateDir, "state-dir", c.StateDir,
		"`directory` for the worker's state and caches, mode 0700, created if missing (required)")

	fs.StringVar(&c.Name, "name", c.Name, "the worker's `name` in its pool (default: the host's name)")
	fs.StringVar(&c.Pool, "pool", c.Pool, "`pool` to work for (default: the pool in the capability)")
	fs.StringArrayVar(&c.Labels, "label", c.Labels,
		"label that jobs may require, as `name=value`; may be repeated. "+
			"The labels os, arch, kernel, cgroup, userns and overlayfs are set automatically, unless you set them here")

	fs.IntVar(&c.Slots, "slots", c.Slots, "`number` of slots for jobs; most jobs take one")
	fs.IntVar(&c.ExtraSlots, "extra-slots", c.ExtraSlots,
		"`number` of further slots that only weir exec and weir shell use, so that they start on a full pool")
	fs.StringVar(&c.JobUser, "job-user", c.JobUser,
		"`user` that jobs run as; required if the worker is root. Otherwise jobs run as the worker's user and can read its secrets")
	fs.StringSliceVar(&c.PassEnv, "pass-env", c.PassEnv,
		"pass these `variables` of the worker's environment to jobs; separate them with commas or repeat the flag")
	fs.StringVar(&c.WorkDir, "work-dir", c.WorkDir,
		"`directory` for checkouts, outside the state directory (default: the state directory's name with -work)")
	fs.StringVar(&c.JobPaths, "job-paths", c.JobPaths,
		"`kind` of paths that jobs on the host get: same (equal for all jobs, so that compilers' caches hit), "+
			"host (also valid outside the job, as docker run -v needs), or auto (same, unless the job can use Docker or Podman)")
	fs.StringVar(&c.Platform, "platform", c.Platform,
		"`platform` of containers, OBuilder specs and Dockerfiles that name none, e.g. linux/arm/v7 (default: this machine's)")

	fs.StringVar(&c.UpdateCommand, "update-command", c.UpdateCommand,
		"`program` that installs the worker's next release when you run weir worker update; "+
			"it runs as the worker's user, without arguments (default: no updates)")
	c.Lifetime.addFlags(fs)
	fs.DurationVar(&c.Grace, "grace", c.Grace, "`time` between SIGTERM and SIGKILL for a job that is cancelled or exceeds its time limit")
	fs.DurationVar(&c.DrainWait, "drain-wait", c.DrainWait,
		"longest `time` to deliver results and logs before the worker stops; it delivers the rest at its next start")
	fs.Var((*bytesize.Size)(&c.LogLimit), "log-limit", "largest log `size` of a job; 0: the pool's limit")
	fs.Var((*bytesize.Size)(&c.SpoolLimit), "spool-limit",
		"largest `size` of all logs that the cluster does not have yet; beyond it, no new jobs start, and logs are cut off")
	fs.Var((*bytesize.Size)(&c.GitCacheLimit), "git-cache-limit",
		"largest `size` of all git clones; beyond it, the least recently used are removed; 0: no limit")
	fs.Var((*bytesize.Size)(&c.CacheLimit), "cache-limit",
		"largest `size` of the idle caches of jobs (weir submit --cache); beyond it, the least recently used are removed; 0: no limit")
	fs.StringVar(&c.GitCredentials, "git-credentials", c.GitCredentials,
		"absolute path of a `file` of mode 0600 with credentials for git servers, one https://USER:PASSWORD@HOST a line; "+
			"all jobs of the pool can then check out these repositories, unless --git-credentials-for is set")
	fs.StringSliceVar((*[]string)(&c.GitClients), "git-credentials-for", c.GitClients,
		"only jobs of these `clients` are fetched with the worker's git credentials, ssh keys, client certificates and Kerberos tickets; "+
			"separate them with commas, or give '*' for all (default: none, but all may use --git-credentials)")
	fs.StringSliceVar((*[]string)(&c.RegistryClients), "registry-logins-for", c.RegistryClients,
		"only jobs of these `clients` pull images with the worker's registry logins; "+
			"separate them with commas, or give '*' for all, which Dockerfiles need (default: none)")
	fs.Var((*bytesize.Size)(&c.MinFree), "min-free",
		"start no new jobs with less free disk `space` than this, or too few free inodes; 0: always start them")
	fs.DurationVar(&c.HealthCheck, "health-check", c.HealthCheck,
		"`time` between test builds of each kind of job; while one fails, no new jobs start; 0: no test builds")
	fs.StringVar(&c.HealthCommand, "health-command", c.HealthCommand,
		"`program` that checks this machine, as the job user, with the test builds and after each failed build; "+
			"if it fails, that build starts again and this worker takes no jobs until it passes")
	fs.StringVar(&c.MetricsListen, "metrics-listen", c.MetricsListen,
		"serve /metrics, /healthz and /readyz over HTTP on this loopback `host:port`, "+
			"which each worker on a machine needs for itself; empty: do not")
	fs.StringArrayVar(&c.MetricsPages, "metrics-page", c.MetricsPages,
		"let the cluster serve metrics from this machine's loopback, as `NAME=URL`, at /pool/POOL/worker/WORKER/NAME; "+
			"may be repeated (default: "+HostPage+"="+metricspages.DefaultHostPage+")")
	fs.StringVar(&c.LogLevel, "log-level", c.LogLevel, "lowest `level` to log: trace, debug, info, warn or error")
	fs.BoolVar(&c.LogJSON, "log-json", c.LogJSON, "write the log as JSON, one object a line")
}

// Complete reads the capability, if necessary from the environment, fills in defaults, and
// validates the configuration.
func (c *Config) Complete() error {
	var err error
	if c.capability, err = credentials.Take(c.Connect); err != nil {
		return err
	}
	if c.file, err = credentials.FindFile(c.Connect); err != nil {
		return err
	}
	c.Connect = ""
	if c.keys, err = credentials.KeysOf(c.capability); err != nil {
		return err
	}
	if c.Name == "" {
		if c.Name, err = os.Hostname(); err != nil {
			return fmt.Errorf("find the host's name: %w; set --name", err)
		}
	}
	if c.Pool == "" {
		c.Pool = c.capability.Param(capability.ParamPool)
	}
	if c.WorkDir == "" && c.StateDir != "" {
		c.WorkDir = filepath.Clean(c.StateDir) + "-work"
	}
	for _, dir := range []*string{&c.StateDir, &c.WorkDir} {
		// Make the paths absolute, because jobs run in other working directories.
		if *dir == "" {
			continue
		}
		if *dir, err = filepath.Abs(*dir); err != nil {
			return fmt.Errorf("find the working directory: %w; give --state-dir and --work-dir as absolute paths", err)
		}
	}
	if name, err := platform.Parse(c.Platform); err == nil { // Validate reports the error, with all others.
		c.Platform = string(name)
	}
	return c.Validate()
}

// Validate reports every invalid setting, and how to fix it.
func (c *Config) Validate() error {
	_, platformErr := platform.Parse(c.Platform)
	errs := []error{platformErr}
	bad := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	bad(c.capability.IsZero(), "--connect is missing: create a worker capability with 'weir cap create'")
	bad(c.StateDir == "", "--state-dir is missing: choose a directory on a local disk")
	bad(c.Pool == "", "--pool is missing, and the capability names none")
	if named := c.capability.Param(capability.ParamPool); c.Pool != "" && named != "" {
		bad(named != c.Pool,
			"--pool %s: the capability is for pool %s: "+
				"drop --pool (and WEIR_POOL), or get a capability for pool %s ('weir cap create')", c.Pool, named, c.Pool)
	}
	bad(c.Slots < 1 || c.Slots > maxSlots, "--slots %d: give a number from 1 to %d", c.Slots, maxSlots)
	bad(c.ExtraSlots < 0 || c.ExtraSlots > maxSlots, "--extra-slots %d: give a number from 0 to %d", c.ExtraSlots, maxSlots)
	bad(c.JobUser == "" && os.Geteuid() == 0,
		"--job-user is missing: a worker that runs as root needs another user for its jobs")
	bad(c.StateDir != "" && isWithin(c.WorkDir, c.StateDir),
		"--work-dir %s is inside the state directory, which jobs must not reach: choose another directory", c.WorkDir)
	bad(c.UpdateCommand != "" && !filepath.IsAbs(c.UpdateCommand), "--update-command %s: give the absolute path of a program", c.UpdateCommand)
	bad(c.HealthCommand != "" && !filepath.IsAbs(c.HealthCommand), "--health-command %s: give the absolute path of a program", c.HealthCommand)
	bad(!slices.Contains([]string{"", "auto", "same", "host"}, c.JobPaths), "--job-paths %q is unknown: use auto, same or host", c.JobPaths)
	bad(c.Grace < 0, "--grace %v is negative", c.Grace)
	bad(c.HealthCheck != 0 && c.HealthCheck < minHealthCheck,
		"--health-check %v is too short: give at least %v, or 0 for no health checks", c.HealthCheck, minHealthCheck)
	bad(c.ExitWhenIdle < 0, "--exit-when-idle %v is negative", c.ExitWhenIdle)
	bad(c.DrainWait < 0, "--drain-wait %v is negative", c.DrainWait)
	bad(c.SpoolLimit < minSpool, "--spool-limit %v is too small: give at least %v", bytesize.Size(c.SpoolLimit), bytesize.Size(minSpool))
	bad(c.MetricsListen != "" && !isLoopback(c.MetricsListen),
		"--metrics-listen %q is plain HTTP: give a loopback host:port, such as 127.0.0.1:7002", c.MetricsListen)
	bad(hclog.LevelFromString(c.LogLevel) == hclog.NoLevel, "--log-level %q is unknown: use trace, debug, info, warn or error", c.LogLevel)
	if _, err := dial.ParseProxy(c.HTTPProxy); err != nil {
		errs = append(errs, fmt.Errorf("--http-proxy: %w", err))
	}
	if _, err := labels.Parse(c.Labels); err != nil {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

const (
	maxSlots = 4096
	minSpool = 1 << 20

	minHealthCheck = time.Second
)

// NewLogger returns the logger that the configuration asks for.
func (c *Config) NewLogger(w io.Writer) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name: "weir", Level: hclog.LevelFromString(c.LogLevel), JSONFormat: c.LogJSON, Output: w,
		TimeFormat: "2006-01-02T15:04:05.000Z07:00",
	})
}

// isWithin reports whether path is dir or below it.
func isWithin(path, dir string) bool {
	p, err1 := filepath.Abs(path)
	d, err2 := filepath.Abs(dir)
	if err1 != nil || err2 != nil {
		return false
	}
	rel, err := filepath.Rel(d, p)
	return err == nil && filepath.IsLocal(rel)
}

func isLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}

// AllSlots returns the number of slots, including the extra ones.
func (c *Config) AllSlots() int { return c.Slots + c.ExtraSlots }

// DescribeDiskShortage says why a worker with the default settings would take no jobs on a directory's
// disk, or returns "".
func DescribeDiskShortage(dir string) string { return diskspace.Shortage(dir, Default().MinFree) }
