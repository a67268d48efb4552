package fleet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// weir setup reclaim regains control of a cluster whose directory was lost or stolen. It rotates
// the CA without the old CA's key. Root access to the nodes is used to make them trust a new CA. A
// certificate from that CA can create an admin capability, which is enough for all other steps. No
// private key leaves a node.

// ReclaimOptions are the flags of weir setup reclaim.
type ReclaimOptions struct {
	MaintenanceOptions
	IsStolen bool
}

// reclaimer is one run of weir setup reclaim. Each run works out what is left to do from the state
// of the directory and the machines.
type reclaimer struct {
	*maintenance
	state    reclaimState
	ca       *mtls.Authority
	isStolen bool // --stolen was given in this run or an earlier one

	nodes   []*reclaimedNode
	client  *client.Client // has the admin capability; the same client as maintenance.admin
	pools   []string       // the names of the cluster's pools
	workers []reclaimedWorker
	leftOut []error // one error for each worker that cannot be given the new CA
}

// reclaimedNode is a node that the command line names.
type reclaimedNode struct {
	renewal
	settings setup.NodeSettings
}

// Reclaim makes a new directory for a running cluster.
// It first makes the nodes trust a new CA beside the old one, and creates an admin capability. The rest
// depends on --stolen. With it, one run replaces all keys and revokes all other capabilities. Without it,
// nobody is shut out: the user must refresh the clients' capabilities, renew the nodes' certificates, and run
// the command again. That second run retires the old CA: the nodes stop trusting it.
func Reclaim(ctx context.Context, e *cmdenv.Env, logins []string, o ReclaimOptions) error {
	if err := errors.Join(o.checkWait(), o.SSHUser.check()); err != nil {
		return err
	}
	o.Logins = o.SSHUser.addToAll(o.Logins)
	cluster := &openedCluster{dir: findClusterDir(o.Dir), network: openSSH(e), unlock: func() {}}
	r := &reclaimer{
		maintenance: &maintenance{
			Env:                e,
			openedCluster:      cluster,
			MaintenanceOptions: o.MaintenanceOptions,
			loginResults:       map[string]loginResult{},
		},
	}
	r.isStolen = o.IsStolen
	defer r.endMaintenance()
	defer explainInterrupts(e, &r.interruptNote)()
	if err := r.checkNodes(ctx, o.SSHUser.addToAll(logins)); err != nil {
		return err
	}
	r.isStolen = r.isStolen || r.state.IsStolen
	r.noteState("the nodes may trust the new CA in %s, so keep that directory", r.dir)
	for _, step := range []func(context.Context) error{
		r.writeDirectory,
		r.trustNewCA,
		r.replaceExpiredCertificates,
		r.becomeAdmin,
		r.findWorkers,
	} {
		if err := step(ctx); err != nil {
			return r.reportFailure(err)
		}
	}
	finish := r.finishAfterLoss
	if r.isStolen {
		finish = r.shutOutThief
	}
	if err := finish(ctx); err != nil {
		return r.reportFailure(err)
	}
	return r.reportLeftOut()
}

func (r *reclaimer) reportFailure(err error) error {
	if err == nil || cmdenv.ExitCode(err) == cmdenv.ExitUsage {
		return err
	}
	return cmdenv.WithExitCode(cmdenv.ExitInternal, fmt.Errorf("%w\nKeep %s, fix this and run the same command again", err, r.dir))
}

// checkNodes logs in to the named nodes and collects every problem with them, before anything is
// changed.
func (r *reclaimer) checkNodes(ctx context.Context, logins []string) error {
	if err := r.openDirectory(ctx); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	var errs []error
	for _, login := range logins {
		errs = append(errs, r.readNode(ctx, login))
	}
	if err := errors.Join(errs...); err != nil {
		return cmdenv.UsageError("%w\nNothing has been changed. Name each node that still exists as you would for ssh", withUserAdvice(err))
	}
	renewals, err := r.readCertificatesOf(r.machines)
	errs = []error{err}
	for _, found := range renewals {
		if found.isRevoked {
			errs = append(errs, found.describeError(fmt.Errorf("the certificate of node %s is revoked: leave that machine out", found.node.Name)))
		}
		errs = append(errs, found.describeError(found.checkClock()))
	}
	if err := errors.Join(errs...); err != nil {
		return cmdenv.UsageError("%w\nNothing has been changed. Fix this and run the command again", err)
	}
	return r.lockNodes(ctx)
}

func (r *reclaimer) readNode(ctx context.Context, login string) error {
	m, err := r.openMachine(ctx, login)
	if err != nil {
		return err
	}
	keys, err := m.remote.ReadNodeTLS()
	if err != nil {
		return m.describeError(fmt.Errorf("it is no node: %w", err))
	}
	settings, err := m.remote.ReadNodeSettings(keys)
	if err != nil {
		return m.describeError(err)
	}
	isOurs := func(pin mtls.Pin) bool { return slices.Contains(r.pins, pin) }
	switch {
	case len(r.pins) > 0 && !slices.ContainsFunc(keys.Pins, isOurs):
		return m.describeError(fmt.Errorf("it is a node of another cluster than the machines before it, or than %s", r.dir))
	case r.hasFoundNode(settings.Name):
		return m.describeError(fmt.Errorf("node %s is named twice, or this is a copy of its machine", settings.Name))
	}
	// The CAs of the first node say which cluster is meant.
	if len(r.pins) == 0 {
		r.pins = keys.Pins
	}
	m.identity, err = m.remote.ReadIdentity(r.pins)
	if err != nil {
		return m.describeError(err)
	}
	m.node = &settings.Node
	r.machines = append(r.machines, m)
	r.nodes = append(r.nodes, &reclaimedNode{renewal{memberMachine: m, old: keys}, settings})
	return nil
}

// trustNewCA installs the directory's ca.pem on the nodes. The nodes keep their certificates, so
// clients and workers are not affected.
func (r *reclaimer) trustNewCA(context.Context) error {
	trust, err := mtls.ReadTrust(r.dir.joinPath("tls", tlsdir.CAFile))
	if err != nil {
		return err
	}
	for _, n := range r.nodes {
		if bytes.Equal(n.old.Trust, trust) {
			continue
		}
		if !setup.IsSignedByAny(n.old.Certificate, trust) {
			return n.describeError(
				errors.New("its certificate is from a CA that the directory no longer trusts: " +
					"renew it by hand, as docs/operate/keys.md says"))
		}
		if err := n.remote.ReplaceTrust(n.old, trust); err != nil {
			return n.describeError(err)
		}
		n.old.Trust = trust
		r.PrintStatus("node %s trusts %s", n.node.Name, ui.Count(len(r.listTrustedPins()), "CA", "CAs"))
	}
	return nil
}

// replaceExpiredCertificates gives all nodes certificates from the new CA at once if any node's
// certificate has expired. That revives a cluster which stopped because its certificates could not
// be renewed without the directory.
func (r *reclaimer) replaceExpiredCertificates(ctx context.Context) error {
	hasExpired := func(n *reclaimedNode) bool { return r.Now().After(n.old.Certificate.NotAfter) }
	// HadExpired lets a repeat renew the rest, if an interrupted run has already replaced the expired
	// certificates.
	if !slices.ContainsFunc(r.nodes, hasExpired) && !r.state.HadExpired {
		return nil
	}
	if !r.state.HadExpired {
		r.AnnounceRisk("A node's certificate has expired, so all nodes need one of the new CA at once. " +
			"Every client then needs a new capability, and so does every worker that ssh does not reach.")
		if err := r.askToGoOn(); err != nil {
			return err
		}
		r.state.HadExpired = true
		if err := r.saveState(); err != nil {
			return err
		}
	}
	return r.replaceCertificates(ctx)
}

// askToGoOn asks whether to continue, unless --yes was given. It is used once the nodes trust the
// new CA, so its error tells the user to keep the directory.
func (r *reclaimer) askToGoOn() error {
	if r.Yes || r.AskToGoOn() {
		return nil
	}
	return r.reportRefusal()
}

func (r *reclaimer) reportRefusal() error {
	return cmdenv.UsageError("the answer was not yes, so nobody is shut out; --yes goes on without asking\n"+
		"Keep %s: the nodes now also trust its CA", r.dir)
}

// replaceCertificates renews the nodes that still have a certificate of an old CA.
func (r *reclaimer) replaceCertificates(ctx context.Context) error {
	for _, n := range r.nodes {
		if !n.changesCA(r.ca) {
			continue
		}
		// A node that is down is no error: it uses its new certificate when it starts.
		if err := r.renewNode(ctx, r.ca, n.renewal); err != nil && !errors.Is(err, errNodeIsDown) {
			return n.describeError(err)
		}
		renewed, err := n.remote.ReadNodeTLS()
		if err != nil {
			return n.describeError(err)
		}
		n.old = renewed
	}
	return nil
}

// listUnnamedMembers returns an error for each member of the cluster that is not named on the
// command line.
func (r *reclaimer) listUnnamedMembers(members []*pb.Member) (errs []error) {
	for _, m := range members {
		if !r.hasFoundNode(m.Name) {
			errs = append(errs,
				fmt.Errorf("node %s at %s does not trust the new CA: name it too. "+
					"If it is gone, or is not yours, run `weir raft remove %[1]s --force --connect %[3]s`",
					ui.Clean(m.Name), ui.Clean(m.Address), r.dir.adminFile()))
		}
	}
	return errs
}

// awaitTrust waits until the nodes that run have read the directory's ca.pem, and returns the cluster's members.
func (r *reclaimer) awaitTrust(ctx context.Context, cl *client.Client) (members []*pb.Member, err error) {
	deadline := time.Now().Add(r.Wait)
	want := len(r.listTrustedPins())
	err = cmdenv.PollUntil(ctx, machinePollInterval, func() (bool, error) {
		reports := cl.Survey(ctx)
		members = health.KnownMembers(reports)
		isBehind := func(report client.NodeReport) bool {
			keys := report.Status.GetKeys()
			return keys != nil && r.hasFoundNode(report.Status.Name) && len(keys.CaPins) != want
		}
		hasLeader := slices.ContainsFunc(reports, func(report client.NodeReport) bool { return report.Status.GetLeaderName() != "" })
		if hasLeader && !slices.ContainsFunc(reports, isBehind) {
			return true, nil
		}
		if time.Now().Before(deadline) {
			return false, nil
		}
		if hasLeader {
			return false, errors.New(listErrors("the nodes do not use their new ca.pem: see `journalctl -u weir-server` there",
				describeSilentNodes(reports)))
		}
		return false, fmt.Errorf("%s\nStart the other nodes, and name all. "+
			"If most are lost for good, first run `weir server recover` on those that are left, as docs/operate/recover.md says",
			listErrors("the nodes have no leader: see `journalctl -u weir-server` there", describeSilentNodes(reports)))
	})
	return members, err
}

func describeSilentNodes(reports []client.NodeReport) (errs []error) {
	for _, report := range reports {
		if report.Err != nil {
			errs = append(errs, fmt.Errorf("%s: %s", report.Address, client.Brief(report.Err)))
		}
	}
	return errs
}

// finishAfterLoss completes a run without --stolen, and revokes no capability. If all nodes already
// have certificates from the new CA, it also removes the old CA from those that they trust.
func (r *reclaimer) finishAfterLoss(ctx context.Context) error {
	if err := r.restoreCapabilities(ctx); err != nil {
		return err
	}
	members, err := r.awaitTrust(ctx, r.client)
	if err != nil {
		return err
	}
	unnamed := r.listUnnamedMembers(members)
	isRenewed := len(unnamed) == 0 && r.hasRenewedNodes()
	if isRenewed {
		if err := r.confirmRetirement(); err != nil {
			return err
		}
		if err := r.retireOldCA(ctx); err != nil {
			return err
		}
	}
	if err := r.updatePins(); err != nil {
		return err
	}
	if len(unnamed) > 0 {
		return errors.New(listErrors("the directory works, but:", slices.Concat(unnamed, r.leftOut)))
	}
	if !isRenewed {
		_, err := fmt.Fprintf(r.Stdout, stepsAfterLoss, r.dir, len(r.listTrustedPins()))
		return err
	}
	fmt.Fprintf(r.Stdout, endAfterLoss, r.dir)
	// Keep the state file while workers lack the new CA, so that a repeat can still reach them.
	if len(r.leftOut) > 0 {
		r.state.HasRetiredCA = true
		return r.saveState()
	}
	return os.Remove(r.dir.joinPath(reclaimFile))
}

// hasRenewedNodes reports whether all named nodes have certificates of the new CA.
func (r *reclaimer) hasRenewedNodes() bool {
	return !slices.ContainsFunc(r.nodes, func(n *reclaimedNode) bool { return n.changesCA(r.ca) })
}

// confirmRetirement asks for confirmation before the old CA is retired, if some workers have not
// received the new CA and would be locked out.
func (r *reclaimer) confirmRetirement() error {
	if len(r.leftOut) == 0 || r.state.HasRetiredCA {
		return nil
	}
	fmt.Fprintf(r.Stderr, "\n%s\n", ui.WrapMessage(listErrors("These workers have not got the new CA:", r.leftOut), 80))
	return r.confirmRisk("This ends the trust in the old CA. " +
		"They stay locked out until a repeat of this command reaches them, or you give them the new CA yourself.")
}

const stepsAfterLoss = `%s works, with a new CA and a new admin capability. Back it up.

Nobody is shut out yet: the nodes still trust the old CA, and all capabilities
still work. If the old directory may be in other hands, run this command again
with --stolen. Otherwise, in this order:

  1. Run weir cap refresh on every other capability file, such as those of CI
     and of workers' images, until it says "trusts %d CAs". If Prometheus reads
     the nodes' metrics, give it tls/ca.pem from this directory as its ca_file.
     Then restart the programs that keep running with such a file: weir web
     (/etc/weir/web.cap, service weir-web), and snapshot agents and workers
     that set-up has not installed. Otherwise they fail when the nodes restart.
  2. Run weir setup renew. A capability that missed step 1 then stops working.
  3. Run this command again. It ends the trust in the old CA.
`

const endAfterLoss = `The nodes trust only the CA in %s.

Run weir cap refresh once more on every other capability file, and restart the
programs that keep running with one, such as weir web. The old directory's
capabilities are not revoked: see weir cap list and weir cap revoke.
`

// retireOldCA makes the nodes trust only the new CA. All nodes must already have certificates from
// that CA.
func (r *reclaimer) retireOldCA(ctx context.Context) error {
	if err := r.ca.RetireOthers(r.dir.joinPath("tls", tlsdir.CAFile), nil); err != nil {
		return err
	}
	if err := r.writeNodeFiles(); err != nil {
		return err
	}
	if err := r.trustNewCA(ctx); err != nil {
		return err
	}
	_, err := r.awaitTrust(ctx, r.client)
	return err
}
