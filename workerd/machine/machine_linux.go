package machine

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/weirbuild/weir/workerd/internal/container/store/overlay"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

// listChecks returns the checks of this system, in the order of the report.
func (c *checker) listChecks() []func(context.Context) Part {
	checks := []func(context.Context) Part{c.checkRoot, c.checkDisk, c.checkProcesses, c.checkGit, c.checkCgroups} // limits need root and cgroups
	if c.isAsked("command", "custom") {
		checks = append(checks, c.checkPrograms)
	}
	if c.isAsked("sandbox", "obuilder") {
		checks = append(checks, c.checkRunc, c.checkOverlayfs)
	}
	if c.isAsked("docker") {
		checks = append(checks, c.checkBuildKit, c.checkDocker)
	}
	return checks
}

func (c *checker) checkRoot(context.Context) Part {
	if os.Geteuid() == 0 {
		return okPart("root", "yes")
	}
	return Part{
		Name: "root",
		Says: "this user is not root",
		Fix:  "run the worker as root, with --job-user for its jobs: containers and mounts need root",
	}
}

func (c *checker) checkRunc(ctx context.Context) Part {
	if _, err := exec.LookPath("runc"); err != nil {
		return Part{Name: "runc", Says: err.Error(), Fix: "apt-get install runc (or your system's package)"}
	}
	return c.checkVersion(ctx, "runc", "--version")
}

func (c *checker) checkCgroups(context.Context) Part { return checkControllers(cgroup.Machine) }

// checkOverlayfs checks overlayfs, which is optional: without it, directories are copied.
func (c *checker) checkOverlayfs(context.Context) Part {
	s, err := overlay.Open(filepath.Join(c.scratch, "overlay"))
	if err == nil {
		err = s.Close()
	}
	if err != nil {
		return Part{
			Name: "overlayfs",
			Says: err.Error(),
			Fix: "optional: without it, OBuilder steps copy their base, which takes time and disk space. " +
				"It needs Linux 5.11 or later, root, and a local file system such as ext4 or xfs",
		}
	}
	return okPart("overlayfs", "works in %s", filepath.Dir(c.scratch))
}

func (c *checker) checkBuildKit(ctx context.Context) Part {
	if c.runner == nil {
		return Part{Name: "buildkit", Says: "not checked, as job processes do not work", Fix: "see processes"}
	}
	b, err := docker.OpenBuildKit(ctx, docker.EngineConfig{
		BuildkitAddr: c.BuildkitAddr,
		Dir:          filepath.Join(c.scratch, "steps"),
		Runner:       c.runner,
	})
	if err != nil {
		return Part{
			Name: "buildkit",
			Says: err.Error(),
			Fix:  "install buildctl and buildkitd, 0.13 or later, and start buildkitd, or give its address with --buildkit-addr",
		}
	}
	part := okPart("buildkit", "answers at %s", c.BuildkitAddr)
	if docker.SharesHostNetwork(ctx, b) {
		part.Warning = docker.HostNetworkWarning
	}
	return part
}

func (c *checker) checkDocker(ctx context.Context) Part {
	if c.runner == nil {
		return Part{Name: "docker", Says: "not checked, as job processes do not work", Fix: "see processes"}
	}
	d, err := docker.OpenProgram(ctx, docker.EngineConfig{Dir: filepath.Join(c.scratch, "steps"), Runner: c.runner})
	if err != nil {
		return Part{Name: "docker", Says: err.Error(), Fix: "install docker.io and start its daemon, or set its address in DOCKER_HOST"}
	}
	return okPart("docker", "%s", d)
}
