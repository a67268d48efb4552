//go:build linux

package fleet

import (
	"context"
	"slices"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/setup"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
)

// chooseAppliedZone gives a new node the last zone that its cluster knew for the node's name. Without
// such a zone, the file stays as it is.
func chooseAppliedZone(ctx context.Context, e *cmdenv.Env, m setup.Machine, f *setup.NodeFile) {
	_, hasZone := m.Setting(setup.NodeConfig, "zone")
	var last string
	if !m.IsNode() && !hasZone {
		last = askForLastZone(ctx, e, *f)
	}
	switch written := f.Zones[f.Name]; {
	case last != "":
		f.SetZone(last)
		e.PrintStatus(lastZoneNotice, f.Name, ui.Clean(last))
	case written != "": // only release 0.6.0 has written zones into these files
		e.PrintStatus("the file puts a new node into zone %s. If that is out of date, change `zone` in /etc/weir/%s", written, setup.NodeConfig)
	}
}

// askForLastZone asks the other nodes of a file for the last zone of its node. It returns "" if the
// cluster knows none or does not answer, as while it is first set up.
func askForLastZone(ctx context.Context, e *cmdenv.Env, f setup.NodeFile) string {
	cl, err := connectWithNodeFile(e, f)
	if err != nil {
		return "" // the node has no peers, or the checks of its keys will report the error
	}
	defer cl.Close()
	if !slices.ContainsFunc(cl.Survey(ctx), func(r client.NodeReport) bool { return len(r.Status.GetMembers()) > 0 }) {
		return ""
	}
	return fetchLastZones(ctx, cl)[f.Name]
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
