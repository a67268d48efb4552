package engines

import (
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/dirs/secretdir"
)

var hostNeeds = []string{"git", "processes", "disk", "programs"}

var containerNeeds = []string{"git", "processes", "disk", "root", "runc", "cgroups"}

// containerKinds are the kinds of job that only Linux can run.
var containerKinds = []*Kind{
	{
		Name: "sandbox", Needs: containerNeeds, Section: "Container jobs",
		flags: func(x *Engines, f *pflag.FlagSet) {
			f.BoolVar(&x.allowsSandbox, "allow-sandbox", false, "run container jobs: commands in a base image, for weir submit --image (root only)")
			f.StringArrayVar(&x.mounts, "container-mount", nil, containerMountHelp)
		},
		check: (*Engines).checkMountFlags,
		open:  (*Engines).openSandbox,
	},
	{
		Name: "obuilder", Needs: containerNeeds, Label: jobkind.OBuilderLabel, Section: "Base images and OBuilder jobs",
		flags: func(x *Engines, f *pflag.FlagSet) {
			f.Bool("allow-obuilder", false, "run OBuilder jobs in containers (root only)")
			x.obuilder.addFlags(f)
		},
		check: func(x *Engines) error { return x.obuilder.checkFlags(&x.isolation) },
		open:  (*Engines).openOBuilder,
	},
	{
		Name: "docker", Needs: []string{"git", "processes", "disk", "buildkit or docker"}, Section: "Dockerfiles",
		flags: func(x *Engines, f *pflag.FlagSet) { x.docker.addFlags(f) },
		check: func(x *Engines) error { return x.docker.checkFlags() },
		open:  (*Engines).openDocker,
	},
}

// containerEngines are the engines of containerKinds.
type containerEngines struct {
	obuilder obuilderEngine
	docker   dockerEngine

	allowsSandbox bool
	mounts        []string // --container-mount
}

// defaultPIDs is the default of --step-pids.
const defaultPIDs = runc.DefaultPIDs

// addSystemFlags adds flags that belong to no kind of job on this system.
func addSystemFlags(*pflag.FlagSet) {}

// checkSystemFlags refuses flags that this system cannot honour; Linux has none. It treats
// --docker=no, off or false as no engine.
func (es *Engines) checkSystemFlags() error {
	if slices.Contains([]string{"no", "off", "false"}, strings.ToLower(es.docker.kind)) {
		es.docker.kind = ""
	}
	return nil
}

func (es *Engines) buildsDockerfiles() bool { return es.docker.kind != "" }

// openSecrets opens the directory tree that holds the secrets of jobs. If it cannot, it warns and
// returns nil, and jobs with secrets will fail.
func (es *Engines) openSecrets(dir string, log hclog.Logger) *secretdir.Area {
	area, err := es.tryOpenSecrets(dir)
	if err != nil {
		log.Warn("jobs with secrets will fail", "error", err)
	}
	return area
}
