//go:build linux

package sandbox

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
)

// applyEntry makes a command start as its image says, as Docker does. The command's own arguments
// replace the image's command. tree is the container's root directory.
func applyEntry(tree string, entry *container.Entry, c *container.Command) error {
	if len(c.Argv) == 0 {
		c.Argv = entry.Cmd
	}
	if !slices.Equal(entry.Entrypoint, []string{""}) {
		// An image sets the entry point to [""] to drop that of its base image.
		c.Argv = slices.Concat(entry.Entrypoint, c.Argv)
	}
	if len(c.Argv) == 0 || c.Argv[0] == "" {
		return jobfault.Failed("its image has no entry point or command: give one with --service-arg")
	}
	c.Dir = path.Join("/", entry.Dir)
	root, err := inroot.Open(tree)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, dir := range entry.Volumes {
		if err := root.MkdirAll(dir, inroot.Attributes{Mode: 0o755}); err != nil {
			return jobfault.Failed("the volume %q of its image cannot be made: %v", dir, err)
		}
	}
	user, ok := findUser(root, entry.User)
	if !ok {
		return jobfault.Failed("its image runs as %q, which is not in the image's /etc/passwd and /etc/group", entry.User)
	}
	c.User = user.User
	c.Groups = user.groups
	if !slices.ContainsFunc(c.Env, func(v string) bool { return strings.HasPrefix(v, "HOME=") }) {
		c.Env = append(c.Env, "HOME="+cmp.Or(user.home, "/"))
	}
	return nil
}

// maxExposed limits the ports of an image that a job waits for.
const maxExposed = 64

// listExposedPorts returns the TCP ports that an image exposes.
func listExposedPorts(entry *container.Entry) (ports []uint32, err error) {
	for _, text := range entry.Ports {
		if port, err := strconv.ParseUint(strings.TrimSuffix(text, "/tcp"), 10, 16); err == nil && port > 0 {
			ports = append(ports, uint32(port))
		}
	}
	if len(ports) > maxExposed {
		return nil, jobfault.Failed("its image exposes %d ports: name those to wait for with --service-port", len(ports))
	}
	slices.Sort(ports)
	return slices.Compact(ports), nil
}
