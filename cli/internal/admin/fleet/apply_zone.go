//go:build linux

package fleet

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// completeNodeFile gives a new node the last zone and settings that its cluster knew for the node's name. If the
// cluster knows none, the file stays as it is.
func completeNodeFile(ctx context.Context, e *cmdenv.Env, m setup.Machine, f *setup.NodeFile) error {
	var zones clusterZones
	var recorded []*pb.NodeSettings
	if !m.IsNode() {
		// Ignore the error: the node has no peers, or the checks of its keys will report it.
		if cl, err := connectWithNodeFile(e, *f); err == nil {
			defer cl.Close()
			zones = askForZones(ctx, cl)
			if zones.last != nil {
				recorded = fetchLastSettings(ctx, cl)
			}
		}
	}
	ownZone, hasZone := m.Setting(setup.NodeConfig, "zone")
	if hasZone {
		zones = clusterZones{}
	}
	zones.assignZone(e, f)
	// Only root can see the machine's S3 credentials. A later step refuses other users.
	if setup.FindRecord(recorded, f.Name) == nil || os.Geteuid() != 0 {
		return nil
	}
	carried := setup.ChooseSettings(f.Name, recorded, []string{f.Name})
	if err := carried.FitMachine(setup.LocalShell(ctx), cmp.Or(ownZone, f.Zones[f.Name])); err != nil {
		return err
	}
	showSettings(e, describeRecord(f.Name, recorded), carried, f.Profile)
	carried.AddTo(f)
	return nil
}

// clusterZones is what a cluster knows about its zones.
type clusterZones struct {
	last    map[string]string // the last zone of each name that a member has or had
	current []string          // the zones of the nodes that have answered, sorted
}

// askForZones returns no zones if the cluster does not answer, as while it is first set up.
func askForZones(ctx context.Context, cl health.Cluster) (z clusterZones) {
	reports := cl.Survey(ctx)
	if !slices.ContainsFunc(reports, func(r client.NodeReport) bool { return len(r.Status.GetMembers()) > 0 }) {
		return z
	}
	for _, r := range reports {
		if zone := r.Status.GetZone(); zone != "" {
			z.current = append(z.current, zone)
		}
	}
	slices.Sort(z.current)
	return clusterZones{last: fetchLastZones(ctx, cl), current: slices.Compact(z.current)}
}

// assignZone puts the node's last zone into f, and says so. It warns if the node gets no zone,
// although others have one.
func (z clusterZones) assignZone(e *cmdenv.Env, f *setup.NodeFile) {
	switch last, written := z.last[f.Name], f.Zones[f.Name]; {
	case last != "":
		f.SetZone(last)
		e.PrintStatus(lastZoneNotice, f.Name, ui.Clean(last))
	case written != "": // only release 0.6.0 has written zones into these files
		e.PrintStatus("the file puts a new node into zone %s. If that is out of date, change `zone` in /etc/weir/%s", written, setup.NodeConfig)
	case len(z.current) > 0:
		e.PrintStatus("warning: node %s gets no zone, although other nodes have one (%s): set `zone` in /etc/weir/%s afterwards, "+
			"and restart the node when `weir raft may-stop %[1]s` says yes", f.Name, ui.Clean(strings.Join(z.current, ", ")), setup.NodeConfig)
	}
}

func connectWithNodeFile(e *cmdenv.Env, f setup.NodeFile) (*client.Client, error) {
	credentials, err := f.Credentials()
	if err != nil {
		return nil, err
	}
	options, err := e.CompleteOptions(client.Options{})
	if err != nil {
		return nil, err
	}
	return client.NewWithCredentials(f.JoinAddresses(), credentials, options)
}
