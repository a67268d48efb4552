package setup

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
)

// AdviceOnOtherCluster is the advice at the end of CheckNoOtherCluster's error.
const AdviceOnOtherCluster = "If it is a worker that has missed a change of this cluster's CA, " +
	"copy its pool's capability from the cluster's directory over that file, and restart weir-worker. " +
	"If you have lost that cluster's directory, `weir setup reclaim` makes a new one. " +
	"Only if the machine has left that cluster, uninstall weir there and delete its data"

// CheckNoOtherCluster returns an error if the machine belongs, in any role, to another cluster: one
// that has none of the CAs in ours.
func (m Machine) CheckNoOtherCluster(ctx context.Context, ours []mtls.Pin) error {
	found := map[string][]mtls.Pin{}
	ownTLSDir, _ := m.Setting(NodeConfig, "tls-dir")
	for _, dir := range []string{tlsDir, cmp.Or(ownTLSDir, tlsDir)} {
		ca, err := m.readIfExists(dir + "/" + caFile)
		if err != nil {
			return err
		}
		if ca != nil {
			found[dir] = PinsOf(ca)
		}
	}
	files, _ := filepath.Glob(m.underRoot(configDir + "/*.cap")) // the pattern is valid
	for i, file := range files {
		files[i] = configDir + "/" + filepath.Base(file)
	}
	connect, _ := m.Setting(WorkerConfig, "connect")
	for _, file := range append(files, strings.TrimPrefix(connect, "@")) {
		if c, err := capability.Load(m.underRoot(file)); err == nil {
			found[file] = c.Pins()
		}
	}
	for path, pins := range found {
		if !sharePin(pins, ours) {
			return fmt.Errorf("it belongs to another cluster, as %s shows: check its name, and --dir. "+AdviceOnOtherCluster, path)
		}
	}
	for path, s := range map[string]Service{tlsDir: NodeService, workerCap: WorkerService} {
		if found[path] == nil && s.IsRunning(ctx) {
			return fmt.Errorf("%s runs without %s, so it may belong to another cluster: check the machine's name, or stop the service", s.Unit, path)
		}
	}
	return nil
}
