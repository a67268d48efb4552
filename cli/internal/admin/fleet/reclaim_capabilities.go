package fleet

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// A reclaim (weir setup reclaim) replaces a cluster directory that was lost or stolen, with a new CA. This
// file gives the new directory its capabilities. A capability holds a secret token, the nodes' addresses, and the
// fingerprints of the CAs that its holder trusts: its pins. So the capabilities of the workers and snapshot agents
// need new pins too.

// becomeAdmin creates an admin capability and connects with it. No admin capability is needed for that: the cluster
// accepts AdminInit from whoever has a node's certificate, and with Again even if it has had an admin before.
// becomeAdmin reuses the capability of an earlier run, unless that has been revoked.
func (r *reclaimer) becomeAdmin(ctx context.Context) error {
	asNode, err := tlsdir.ClientAsNode(r.Env, r.dir.tlsDir(*r.nodes[0].node), r.plan.Addresses(), r.Wait)
	if err != nil {
		return err
	}
	defer asNode.Close()
	members, err := r.awaitTrust(ctx, asNode) // until the running nodes have read the directory's CA file
	if err != nil {
		return err
	}
	if r.isAdminRevoked(ctx) {
		if err := os.Remove(r.dir.adminFile()); err != nil {
			return err
		}
	}
	if !hasFile(r.dir.adminFile()) {
		err = r.mintCapability(r.dir.adminFile(), func(hash []byte) (*pb.NewCapability, error) {
			return asNode.Admin().AdminInit(ctx, &pb.AdminInitRequest{TokenSha256: hash, Again: true})
		})
	}
	// If AdminInit has failed, the cause may be a member that was not given on the command line.
	if unnamed := r.listUnnamedMembers(members); err != nil && len(unnamed) > 0 {
		return errors.New(listErrors("the leader does not answer, and may be among the nodes that you have not named:", unnamed))
	}
	if err != nil {
		return err
	}
	r.client, err = connectWith(r.Env, r.dir.adminFile(), r.Wait)
	if err == nil {
		r.admin = r.client
		r.Connect = r.dir.adminFile()
	}
	return err
}

func (r *reclaimer) isAdminRevoked(ctx context.Context) bool {
	c, err := capability.Load(r.dir.adminFile())
	return err == nil && r.isRevoked(ctx, c)
}

// isRevoked reports whether the cluster refuses a capability's token, whichever CAs the capability trusts.
func (r *reclaimer) isRevoked(ctx context.Context, c capability.Capability) bool {
	c, err := c.At(r.plan.Addresses(), r.listTrustedPins())
	if err == nil {
		_, err = capfile.RefreshOptions{}.ListMembers(ctx, r.Env, c)
	}
	return client.Reason(err) == reason.Unauthenticated
}

// mintCapability creates a capability file as capfile.Mint does. It also records the capability's
// id in r.state.Made, to tell it apart from the capabilities that existed before the reclaim.
func (r *reclaimer) mintCapability(file string, ask func(hash []byte) (*pb.NewCapability, error), finish ...capfile.Finisher) error {
	return capfile.Mint(r.Env, file, func(hash []byte) (*pb.NewCapability, error) {
		made, err := ask(hash)
		if err != nil {
			return nil, err
		}
		if r.state.Made == nil {
			r.state.Made = map[string]string{}
		}
		r.state.Made[filepath.Base(file)] = made.Capability.Id
		return made, r.saveState()
	}, append(finish, r.withTrustedPins)...)
}

func (r *reclaimer) withTrustedPins(c capability.Capability) (capability.Capability, error) {
	return c.At(c.Addrs(), r.listTrustedPins())
}

// createCapability makes a capability as the admin.
func (r *reclaimer) createCapability(ctx context.Context, file string, req *pb.CreateCapabilityRequest, finish ...capfile.Finisher) error {
	req.Note = "from weir setup reclaim"
	return r.mintCapability(file, func(hash []byte) (*pb.NewCapability, error) {
		req.TokenSha256 = hash
		return r.client.Admin().CreateCapability(ctx, req)
	}, finish...)
}

// restoreCapabilities fills the new directory with the capabilities that weir setup needs. It
// copies each pool's capability from one of its workers, and creates a new capability for the
// client.
func (r *reclaimer) restoreCapabilities(ctx context.Context) error {
	for _, pool := range r.pools {
		file := r.dir.findPoolFile(r.plan, pool)
		at := slices.IndexFunc(r.workers, func(w reclaimedWorker) bool { return w.worker.Pool == pool })
		switch {
		case hasFile(file):
		case at >= 0:
			// Remove the "pending" mark, which workers that were set up before their pool existed
			// still have.
			c, err := r.workers[at].settings.Capability.WithValues(capability.ParamPending)
			if err == nil {
				err = c.Save(file)
			}
			if err != nil {
				return err
			}
		default:
			r.PrintWrapped("warning: ssh reaches no worker of pool %s, so %s is missing. %s", ui.Clean(pool), file, r.adviseOnPoolFile())
		}
	}
	for _, n := range r.nodes {
		if err := r.dir.adoptBackupCapability(n.remote); err != nil {
			return n.describeError(err)
		}
	}
	return r.createClientCapability(ctx)
}

func (r *reclaimer) adviseOnPoolFile() string {
	if r.hasRenewedNodes() && len(r.leftOut) == 0 { // The user will not need to run weir setup reclaim again.
		return "To add workers there, first make that file: see `weir cap create --help`"
	}
	return "Copy /etc/weir/worker.cap from one to that file, and run this command again"
}

// createClientCapability gives the directory a capability for the default client that weir setup
// created. It does nothing if that client has been removed.
func (r *reclaimer) createClientCapability(ctx context.Context) error {
	file := r.dir.joinPath(DefaultClient + ".cap")
	clients, err := r.client.Admin().ListClients(ctx, &pb.ListClientsRequest{})
	if err != nil || !slices.ContainsFunc(clients.Clients, func(c *pb.Client) bool { return c.Name == DefaultClient }) {
		return err
	}
	// These pins are not those of CAs: they are the ids of the pools' keys. nil, nil: all pools, as the cluster reports them.
	withPoolKeys, err := capfile.PinPools(ctx, r.Env, r.client, nil, nil)
	switch {
	case err != nil:
		return err
	case hasFile(file):
		return changeCapabilityFile(file, withPoolKeys)
	}
	return r.createCapability(ctx, file, &pb.CreateCapabilityRequest{
		Kind:   pb.CapabilityKind_CAPABILITY_SUBMIT,
		Client: DefaultClient,
	}, withPoolKeys)
}

func changeCapabilityFile(file string, change capfile.Finisher) error {
	c, err := capability.Load(file)
	if err == nil {
		c, err = change(c)
	}
	if err != nil {
		return err
	}
	return c.Save(file)
}

// updatePins sets the CA pins of capabilities to the CAs that the nodes trust. It updates this
// cluster's capability files in the directory, and the capabilities of the workers and snapshot
// agents.
func (r *reclaimer) updatePins() error {
	isOurs := func(pin mtls.Pin) bool { return slices.Contains(r.pins, pin) }
	for _, file := range r.dir.listCapabilityFiles() {
		// Skip the capabilities of other clusters: they have neither one of our CAs nor a node's address.
		if c, err := capability.Load(file); err != nil || (!slices.ContainsFunc(c.Pins(), isOurs) && !r.namesPlannedNode(c)) {
			continue
		}
		if err := changeCapabilityFile(file, r.withTrustedPins); err != nil {
			return err
		}
	}
	for _, n := range r.nodes {
		if err := n.repinBackupAgent(r.listTrustedPins()); err != nil {
			return n.describeError(err)
		}
	}
	for i := range r.workers {
		if err := r.giveCapability(&r.workers[i], r.workers[i].settings.Capability); err != nil {
			return err
		}
	}
	return nil
}

// giveCapability installs c, with the current CA pins, on a worker. It signals the worker even if
// the capability is unchanged, because an earlier run may have been interrupted between writing the
// file and sending the signal.
func (r *reclaimer) giveCapability(w *reclaimedWorker, c capability.Capability) error {
	c, err := r.withTrustedPins(c)
	if err == nil {
		err = w.remote.ReplaceWorkerCapability(w.settings, c)
	}
	if err != nil {
		return w.describeError(err)
	}
	w.settings.Capability = c
	r.PrintStatus("%s trusts %s", nameWorker(w.worker), ui.Count(len(c.Pins()), "CA", "CAs"))
	return nil
}

// removeIfExists removes a file. A missing file is not an error.
func removeIfExists(file string) error {
	if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
