package fleet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// This file is the second half of weir setup reclaim --stolen. A thief has the old cluster directory, with the
// old CA's key and an admin capability, and may act while the command runs. By now the nodes also trust a new
// CA, and the command has a new admin capability. Only the capabilities in reclaimState.Made, which the
// reclaim has created itself, are known not to be the thief's.

// shutOutThief replaces every key and capability that the stolen directory held. The order matters:
//  1. Workers get their new capabilities first, so that their builds continue.
//  2. The old CA is retired before the old capabilities are revoked, because its key can create
//     new capabilities.
//  3. The pools' keys are set after the revocation, because a stolen admin capability could
//     change them again.
//  4. The gossip key is replaced last, because only that step needs every node to be running.
func (r *reclaimer) shutOutThief(ctx context.Context) error {
	if err := r.refuseUnnamedMembers(ctx); err != nil {
		return err
	}
	if err := r.confirmShuttingOut(ctx); err != nil {
		return err
	}
	r.noteState("the keys of the old directory may still work, and some machines have new ones from %s", r.dir)
	for _, step := range []func(context.Context) error{
		r.dropRevokedFiles, r.replaceWorkerCapabilities, r.replaceCertificates, r.retireOldCA, r.replaceBackupCapability, r.awaitWorkers,
		r.revokeOtherCapabilities, r.refuseUnnamedMembers, r.usePoolKeys, r.createClientCapability, r.forgetStrangers,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if err := r.updatePins(); err != nil {
		return err
	}
	if err := r.requestSnapshots(); err != nil {
		return err
	}
	if err := r.replaceGossipKey(ctx); err != nil {
		return err
	}
	fmt.Fprintf(r.Stdout, endAfterTheft, r.dir)
	return os.Remove(r.dir.joinPath(reclaimFile))
}

const endAfterTheft = `No key or capability of the old directory works any more.
%s has the new ones: back it up.

Give CI the new ci.cap from there. For other clients and programs, see
  weir cap create --help
If Prometheus reads the nodes' metrics, give it tls/ca.pem as its ca_file.

What remains:
  - Replace the ssh keys, passwords and keys for S3 that were on that machine.
  - Change the secrets that jobs have had. The old keys of the pools open those
    in a snapshot, and a worker with the old capability could have got others.
  - Delete the old capability files. They still trust the stolen CA, so the
    thief could pose as the cluster to whoever uses one.
  - What the thief has changed stays. Read weir audit, and look for strangers in
    weir worker list, weir client list and weir job list.
  - Every older snapshot and backup holds the thief's access. If you restore
    one, move this directory away and run this command again.
  - Jobs, logs and files may have been read, and caches may have been filled.
    weir cache clear empties those.
`

// refuseUnnamedMembers returns an error if the cluster has a node that is not on the command line.
// That node would be cut off, or may have been added by the thief.
func (r *reclaimer) refuseUnnamedMembers(ctx context.Context) error {
	members, err := r.client.Members().ListMembers(ctx, &pb.ListMembersRequest{})
	if err != nil {
		return err
	}
	if unnamed := r.listUnnamedMembers(members.Members); len(unnamed) > 0 {
		return errors.New(listErrors("the thief is not shut out yet, since all nodes must take part:", unnamed))
	}
	return nil
}

// listOtherCapabilities returns the cluster's valid capabilities, except those that weir setup
// reclaim has created.
func (r *reclaimer) listOtherCapabilities(ctx context.Context) ([]*pb.Capability, error) {
	list, err := r.client.Admin().ListCapabilities(ctx, &pb.ListCapabilitiesRequest{})
	if err != nil {
		return nil, err
	}
	own := slices.Collect(maps.Values(r.state.Made))
	return slices.DeleteFunc(list.Capabilities, func(c *pb.Capability) bool { return slices.Contains(own, c.Id) }), nil
}

// confirmShuttingOut lists who will lose access and who will get new keys, and asks for
// confirmation. A rerun asks again, because it may find different machines.
func (r *reclaimer) confirmShuttingOut(ctx context.Context) error {
	others, err := r.listOtherCapabilities(ctx)
	if err != nil {
		return err
	}
	r.AnnounceRisk("This replaces the CA, the keys of the nodes, of gossip and of the pools, and revokes all capabilities " +
		"that this command has not made, since a thief could have made any of them.")
	if len(others) > 0 {
		r.AnnounceRisk("Whoever uses one of these is cut off:")
	}
	for _, c := range others {
		fmt.Fprintln(r.Stderr, ui.WrapMessage("  "+describeCapability(c), 80))
	}
	if len(r.leftOut) > 0 {
		r.AnnounceRisk("These workers are cut off, and their builds start again elsewhere. --login reaches one by another name.")
		fmt.Fprintln(r.Stderr, ui.WrapMessage(strings.TrimPrefix(listErrors("", r.leftOut), "\n"), 80))
	}
	if err := r.confirmWorkers(); err != nil {
		return err
	}
	r.state.IsStolen = true
	return r.saveState()
}

func describeCapability(c *pb.Capability) string {
	text := c.Id + ": " + strings.ToLower(strings.TrimPrefix(c.Kind.String(), "CAPABILITY_"))
	if c.Client != "" {
		text += " of client " + c.Client
	}
	if len(c.Pools) > 0 {
		text += " in " + strings.Join(c.Pools, ", ")
	}
	text += ", made " + time.UnixMilli(c.CreatedMs).UTC().Format(time.DateOnly)
	if c.Note != "" {
		text += " (" + c.Note + ")"
	}
	return ui.Clean(text)
}

// dropRevokedFiles deletes the files of new capabilities that the thief has revoked since an
// earlier run, so that they are created again.
func (r *reclaimer) dropRevokedFiles(ctx context.Context) error {
	list, err := r.client.Admin().ListCapabilities(ctx, &pb.ListCapabilitiesRequest{})
	if err != nil {
		return err
	}
	for name, id := range r.state.Made {
		if !slices.ContainsFunc(list.Capabilities, func(c *pb.Capability) bool { return c.Id == id }) {
			err = errors.Join(err, removeIfExists(r.dir.joinPath(filepath.Base(name))))
		}
	}
	return err
}

// replaceWorkerCapabilities creates a new token and a new key for each pool, and gives them to its
// workers. A worker also keeps its previous key, after the new one, because waiting jobs may have
// secrets that are encrypted to it.
func (r *reclaimer) replaceWorkerCapabilities(ctx context.Context) error {
	for _, pool := range r.pools {
		file := r.dir.findPoolFile(r.plan, pool)
		if err := r.createWorkerCapability(ctx, pool, file); err != nil {
			return err
		}
		fresh, err := capability.Load(file)
		if err != nil {
			return err
		}
		for i := range r.workers {
			if w := &r.workers[i]; w.worker.Pool == pool {
				err = errors.Join(err, r.giveWithOwnSettings(w, fresh))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeUnlessCreatedByReclaim deletes a capability file unless weir setup reclaim has created that capability.
// Any other file is a copy of a machine's old capability.
func (r *reclaimer) removeUnlessCreatedByReclaim(file string) error {
	if r.state.Made[filepath.Base(file)] != "" {
		return nil
	}
	return removeIfExists(file)
}

func (r *reclaimer) createWorkerCapability(ctx context.Context, pool, file string) error {
	if err := r.removeUnlessCreatedByReclaim(file); err != nil || hasFile(file) {
		return err
	}
	key, err := seal.NewKey()
	if err != nil {
		return err
	}
	finishers := []capfile.Finisher{capfile.WithKeys(key)}
	for _, w := range r.workers {
		if w.worker.Pool == pool {
			finishers = append(finishers, capfile.WithTeamsMarkOf(w.settings.Capability))
		}
	}
	return r.createCapability(ctx, file, &pb.CreateCapabilityRequest{
		Kind:  pb.CapabilityKind_CAPABILITY_WORKER,
		Pools: []string{pool},
	}, finishers...)
}

// giveWithOwnSettings installs the capability fresh on a worker. It carries over the worker's
// newest key, and its addresses if they are those of a load balancer.
func (r *reclaimer) giveWithOwnSettings(w *reclaimedWorker, fresh capability.Capability) error {
	old := w.settings.Capability
	keys := slices.Compact(slices.Concat(fresh.Values(capability.ParamKey), old.Values(capability.ParamKey)))
	c, err := fresh.WithValues(capability.ParamKey, keys[:min(len(keys), 2)]...)
	if err == nil && old.NamesBalancer() {
		c, err = c.AtBalancer(old.Addrs())
	}
	if err != nil {
		return err
	}
	return r.giveCapability(w, c)
}

// awaitWorkers waits up to 15 seconds for the workers that were connected to reconnect with their
// new capabilities. Revoking the old capability would end the builds of a worker that still uses
// it. A timeout is not an error, because revoking the thief's access matters more.
func (r *reclaimer) awaitWorkers(ctx context.Context) error {
	const maxWait = 15 * time.Second
	deadline := time.Now().Add(maxWait)
	return cmdenv.PollUntil(ctx, machinePollInterval, func() (bool, error) {
		list, err := r.client.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{})
		isAway := func(w reclaimedWorker) bool {
			isBack := func(now *pb.Worker) bool { return workerKey(now) == workerKey(w.worker) && now.Connected }
			return w.worker.Connected && !slices.ContainsFunc(list.GetWorkers(), isBack)
		}
		return !slices.ContainsFunc(r.workers, isAway) || time.Now().After(deadline), err
	})
}

// revokeOtherCapabilities revokes all capabilities that weir setup reclaim has not created. It
// repeats until none is left, because the thief can use a capability to create more until it is
// revoked.
func (r *reclaimer) revokeOtherCapabilities(ctx context.Context) error {
	for {
		others, err := r.listOtherCapabilities(ctx)
		if err != nil || len(others) == 0 {
			return err
		}
		// Revoke admin capabilities first.
		slices.SortStableFunc(others, func(a, b *pb.Capability) int { return int(a.Kind) - int(b.Kind) })
		for _, c := range others {
			if _, err := r.client.Admin().RevokeCapability(ctx, &pb.RevokeCapabilityRequest{Id: c.Id}); err != nil {
				return fmt.Errorf("revoke capability %s: %w", c.Id, err)
			}
		}
		r.PrintStatus("revoked %s", ui.Count(len(others), "capability", "capabilities"))
	}
}

// usePoolKeys sets each pool's new public key in the cluster, so that clients encrypt secrets to
// that key.
func (r *reclaimer) usePoolKeys(ctx context.Context) error {
	for _, pool := range r.pools {
		_, keys, err := capfile.LoadWorkerCapability("the workers' file", r.dir.findPoolFile(r.plan, pool), pool)
		if err != nil || len(keys) == 0 {
			return errors.Join(err, fmt.Errorf("the capability of pool %s has no key: delete its file", pool))
		}
		update := &pb.UpdatePoolRequest{Name: pool, Config: &pb.PoolConfig{Recipient: keys[0].Recipient()}}
		if _, err := r.client.Admin().UpdatePool(ctx, update); err != nil {
			return fmt.Errorf("give pool %s its new key: %w", pool, err)
		}
	}
	return nil
}

// replaceGossipKey rotates the gossip key on all nodes, as weir gossip keys add, use and remove
// would.
func (r *reclaimer) replaceGossipKey(ctx context.Context) error {
	text, key, err := r.createGossipKey()
	if err != nil {
		return err
	}
	admin, err := capability.Load(r.dir.adminFile())
	if err != nil {
		return err
	}
	gossiping := map[*reclaimedNode]*client.Client{}
	for _, n := range r.nodes {
		if n.settings.GossipKey == "" {
			continue
		}
		gossiping[n], err = r.connectToNode(admin, n)
		if err != nil {
			return err
		}
		defer gossiping[n].Close()
	}

	// Add the new key, use it, and remove the others. All nodes finish one step before the next begins, so
	// that they always understand each other.
	for _, change := range []func(*pb.GossipKeys) []*pb.ChangeGossipKeysRequest{
		func(*pb.GossipKeys) []*pb.ChangeGossipKeysRequest {
			return []*pb.ChangeGossipKeysRequest{{Change: &pb.ChangeGossipKeysRequest_Add{Add: key}}}
		},
		func(*pb.GossipKeys) []*pb.ChangeGossipKeysRequest {
			return []*pb.ChangeGossipKeysRequest{{Change: &pb.ChangeGossipKeysRequest_Use{Use: gossipkey.ID(key)}}}
		},
		removeSpareGossipKeys,
	} {
		for n, cl := range gossiping {
			if err := changeGossipKeys(ctx, cl, change); err != nil {
				return fmt.Errorf("the thief is shut out, and %s has the new capabilities, but the gossip key is still the old one\n%w",
					r.dir, n.describeError(fmt.Errorf("replace its gossip key, for which its node must run: %s", client.Brief(err))))
			}
		}
	}

	// Replace the key file on each node too.
	for n := range gossiping {
		err = errors.Join(err, n.describeError(n.remote.ReplaceGossipKey(n.old, text)))
	}
	return r.ReportSuccess(err, "the nodes use a new gossip key")
}

// connectToNode returns a client for one node alone. Its calls wait for a node that has just
// started, and has yet to catch up.
func (r *reclaimer) connectToNode(admin capability.Capability, n *reclaimedNode) (*client.Client, error) {
	admin, err := admin.At([]string{n.node.Address()}, admin.Pins())
	if err != nil {
		return nil, err
	}
	options, err := r.CompleteOptions(client.Options{FixedAddresses: true, RetryFor: r.Wait, Notice: r.PrintNotice})
	if err != nil {
		return nil, err
	}
	return client.New(admin, options)
}

// createGossipKey puts a new key into the directory, unless an earlier run has.
func (r *reclaimer) createGossipKey() (text, key []byte, err error) {
	file := r.dir.joinPath("tls", tlsdir.GossipFile)
	if !r.state.HasGossipKey {
		r.state.HasGossipKey = true
		if err := errors.Join(removeIfExists(file), gossipkey.Create(file)); err != nil {
			return nil, nil, err
		}
	}
	if err := errors.Join(r.saveState(), r.writeNodeFiles()); err != nil {
		return nil, nil, err
	}
	text, err = mtls.ReadSecret(file)
	if err == nil {
		key, err = gossipkey.Parse(file, text)
	}
	return text, key, err
}

func removeSpareGossipKeys(keys *pb.GossipKeys) (requests []*pb.ChangeGossipKeysRequest) {
	for _, id := range keys.Ids[1:] {
		requests = append(requests, &pb.ChangeGossipKeysRequest{Change: &pb.ChangeGossipKeysRequest_Remove{Remove: id}})
	}
	return requests
}

// changeGossipKeys reads a node's gossip keys, and sends the node the requests that listRequests
// returns for them. It does nothing if the node does not use gossip.
func changeGossipKeys(ctx context.Context, node *client.Client, listRequests func(*pb.GossipKeys) []*pb.ChangeGossipKeysRequest) error {
	keys, err := node.Members().ListGossipKeys(ctx, &pb.ListGossipKeysRequest{})
	if err != nil || len(keys.Ids) == 0 {
		return err
	}
	for _, request := range listRequests(keys) {
		if _, err := node.Members().ChangeGossipKeys(ctx, request); err != nil {
			return err
		}
	}
	return nil
}
