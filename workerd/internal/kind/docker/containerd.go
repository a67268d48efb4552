//go:build linux

package docker

import (
	"cmp"
	"context"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// The defaults of the system's containerd. Docker uses that one if it runs, and otherwise starts its own, whose
// files are in Docker's directory.
const (
	systemContainerdSocket = "/run/containerd/containerd.sock"
	systemContainerdConfig = "/etc/containerd/config.toml"
	systemContainerdRoot   = "/var/lib/containerd"
)

const containerdTimeout = 10 * time.Second

// ownContainerdSocket is how the socket's path ends if Docker has started its own containerd.
const ownContainerdSocket = "/docker/containerd/containerd.sock"

// GuessedDirWarning is the warning for the operator when IsDirGuessed is true.
const GuessedDirWarning = "cannot find out which disk holds Docker's layers, and watches the likeliest directory: " +
	"use Docker 27 or later and let the worker open containerd's socket, or keep containerd's root on that directory's disk"

// IsDirGuessed reports whether an engine's layers may be on another disk than its Dir.
func IsDirGuessed(e Engine) bool {
	p, ok := e.(*Program)
	return ok && p.isRootGuessed
}

// findContainerdLayers returns the directory in which Docker's containerd image store keeps layers.
func (p *Program) findContainerdLayers(ctx context.Context, snapshotter string) (dir string, isGuess bool) {
	if p.Dir() == "" { // the daemon is on another machine
		return p.root, false
	}
	socket, ok, err := p.queryDocker(ctx, "info", "--format", "{{.Containerd.Address}}")
	if err != nil || !ok { // Docker reports containerd's address only since release 27
		if _, err := os.Stat(systemContainerdSocket); err != nil {
			return p.root, true
		}
		return readSystemContainerdRoot(), true
	}
	if dir := askSnapshotterRoot(ctx, socket, snapshotter); dir != "" {
		return dir, false
	}
	if strings.TrimPrefix(socket, "/var") == systemContainerdSocket {
		return readSystemContainerdRoot(), true // only a guess: imports, --root and root_path can override that setting
	}
	return p.root, !strings.HasSuffix(socket, ownContainerdSocket)
}

func readSystemContainerdRoot() string {
	config, _ := os.ReadFile(systemContainerdConfig) // the file is optional
	return cmp.Or(parseContainerdRoot(string(config)), systemContainerdRoot)
}

var rootSetting = lazyregexp.New(`^\s*root\s*=\s*["']([^"']+)["']`)

// parseContainerdRoot returns the setting "root" from before the first table of containerd's configuration.
func parseContainerdRoot(config string) string {
	for line := range strings.Lines(config) {
		if strings.HasPrefix(strings.TrimSpace(line), "[") {
			break
		}
		if match := rootSetting.FindStringSubmatch(line); match != nil {
			return match[1]
		}
	}
	return ""
}

// askSnapshotterRoot asks containerd for a snapshotter's directory. It returns "" if there is no answer, as
// for most users other than root.
func askSnapshotterRoot(ctx context.Context, socket, snapshotter string) string {
	ctx, cancel := context.WithTimeout(ctx, containerdTimeout)
	defer cancel()
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return ""
	}
	defer conn.Close()
	var reply emptypb.Empty // Empty keeps all fields as unknown fields, which avoids a dependency on containerd's API.
	if conn.Invoke(ctx, "/containerd.services.introspection.v1.Introspection/Plugins", &emptypb.Empty{}, &reply) != nil {
		return ""
	}
	const (
		replyPlugins     = 1
		pluginType       = 1
		pluginID         = 2
		pluginExports    = 5
		mapKey, mapValue = 1, 2
	)
	for _, plugin := range readFields(reply.ProtoReflect().GetUnknown(), replyPlugins) {
		if readString(plugin, pluginType) != "io.containerd.snapshotter.v1" || readString(plugin, pluginID) != snapshotter {
			continue
		}
		for _, export := range readFields(plugin, pluginExports) {
			if readString(export, mapKey) == "root" {
				return readString(export, mapValue)
			}
		}
	}
	return ""
}

// readFields returns the values of a field of an encoded message, which are strings or messages.
func readFields(message []byte, field protowire.Number) (values [][]byte) {
	for len(message) > 0 {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			break
		}
		if number == field && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message[protowire.SizeTag(number):size])
			values = append(values, value)
		}
		message = message[size:]
	}
	return values
}

func readString(message []byte, field protowire.Number) string {
	if values := readFields(message, field); len(values) > 0 {
		return string(values[0])
	}
	return ""
}
