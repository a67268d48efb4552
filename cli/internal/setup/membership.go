package setup

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
)

// CheckNoOtherCluster refuses a machine that serves, in any role, a cluster that has none of these CAs.
func (m Machine) CheckNoOtherCluster(ctx context.Context, ours []mtls.Pin) error {
	found := map[string][]mtls.Pin{}
	ca, err := m.readIfExists(tlsDir + "/" + caFile)
	if err != nil {
		return err
	}
	if ca != nil {
		found[tlsDir] = pinsOf(ca)
	}
	files, _ := filepath.Glob(m.path(configDir + "/*.cap")) // the pattern is valid
	for _, file := range files {
		if c, err := capability.Load(file); err == nil {
			found[configDir+"/"+filepath.Base(file)] = c.Pins()
		}
	}
	for path, pins := range found {
		if !sharePin(pins, ours) {
			return fmt.Errorf("it belongs to another cluster, as %s shows: check its name, and --dir. If it has left that cluster, uninstall weir there and delete its data", path)
		}
	}
	for path, s := range map[string]Service{tlsDir: NodeService, workerCap: WorkerService} {
		if found[path] == nil && s.IsRunning(ctx) {
			return fmt.Errorf("%s runs without %s, so it may belong to another cluster: check the machine's name, or stop the service", s.Unit, path)
		}
	}
	return nil
}
