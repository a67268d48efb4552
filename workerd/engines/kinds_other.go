//go:build !linux

package engines

import (
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

var hostNeeds = []string{"git", "processes", "disk"}

// Only Linux runs containers.
var containerKinds []*Kind

type containerEngines struct{}

const (
	defaultPIDs = 0
	// DefaultBuildkitAddr is empty, as no Dockerfiles are built here.
	DefaultBuildkitAddr = ""
)

// addSystemFlags adds hidden flags for the kinds of job that need Linux, so that using one gives an
// error that says why.
func addSystemFlags(f *pflag.FlagSet) {
	for _, name := range []string{"allow-sandbox", "allow-obuilder", "docker"} {
		flag := f.VarPF(linuxOnlyFlag{}, name, "", "")
		flag.Hidden = true
		flag.NoOptDefVal = "true"
	}
}

// linuxOnlyFlag is a flag value that accepts only words that turn the flag off.
type linuxOnlyFlag struct{}

func (linuxOnlyFlag) String() string { return "false" }
func (linuxOnlyFlag) Type() string   { return "string" }

func (linuxOnlyFlag) Set(value string) error {
	if slices.Contains([]string{"", "no", "off", "false"}, strings.ToLower(value)) {
		return nil
	}
	return fmt.Errorf("containers need Linux; on %s, use --allow-command or --custom", runtime.GOOS)
}

// checkSystemFlags refuses flags that this system cannot honour.
func (es *Engines) checkSystemFlags() error {
	if es.isolation.Isolate || len(es.isolation.SharedPaths) > 0 {
		return fmt.Errorf("--isolate and --shared-path need the namespaces of Linux: leave them out on %s", runtime.GOOS)
	}
	if es.limits != (cgroup.Limits{}) {
		return fmt.Errorf("--step-cpus, --step-memory and --step-pids need the cgroups of Linux: leave them out on %s", runtime.GOOS)
	}
	return nil
}

func (es *Engines) buildsDockerfiles() bool { return false }

func (es *Engines) adjustContainerProtections(workerd.Env) {}
