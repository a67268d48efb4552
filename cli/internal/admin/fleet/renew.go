package fleet

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/mtls"
)

const (
	// renewalMargin decides which certificates an upgrade renews: those that expire within this
	// time.
	renewalMargin = 90 * tlsdir.Day
	// maxClockLag is how far a node's clock may be behind this machine's. A new certificate is
	// backdated by only five minutes.
	maxClockLag = 4 * time.Minute

	machinePollInterval = 500 * time.Millisecond
	handshakeTimeout    = 10 * time.Second
)

// RenewCertificates gives each node a new key and certificate.
func RenewCertificates(ctx context.Context, e *cmdenv.Env, o MaintenanceOptions) error {
	if err := o.checkWait(); err != nil {
		return err
	}
	s, err := beginMaintenance(ctx, e, o)
	if err != nil {
		return err
	}
	defer s.endMaintenance()
	defer explainInterrupts(e, &s.interruptNote)()
	return withMajorityAdvice(ctx, e, s.admin, s.renewAllNodes(ctx))
}

// renewal is a node that is to get a new certificate.
type renewal struct {
	*memberMachine
	old       setup.NodeTLS // the TLS files that the node has now
	isRevoked bool
}

// renewAllNodes checks all nodes that ssh reaches, and then renews them one at a time. A node that is not
// reached, is down or has a revoked certificate does not stop the others: it is reported at the end.
func (mt *maintenance) renewAllNodes(ctx context.Context) error {
	ca, err := mt.loadRenewingCA()
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	all, err := health.StatusOfNodes(ctx, mt.Env, mt.admin)
	if err != nil {
		return err
	}
	hosts := mt.listClusterHosts(health.MembersOf(all.Nodes), nil)
	leftOut, _, err := mt.logInToHosts(ctx, hosts)
	if err != nil {
		return err
	}
	if err := mt.lockNodes(ctx); err != nil {
		return err
	}
	renewals, err := mt.checkAllRenewals(ca)
	if err != nil {
		return err
	}
	lockedOut, err := mt.confirmChangeOfCA(ca, renewals)
	if err != nil {
		return err
	}
	if err := mt.saveLogins(); err != nil {
		return err
	}
	for i, r := range renewals {
		if r.isRevoked {
			leftOut = append(leftOut, r.describeError(r.explainRevocation()))
			continue
		}
		mt.noteState("node %s, number %d of %d, was being renewed\nThose after it have their old certificates.", r.node.Name, i+1, len(renewals))
		err := mt.renewNode(ctx, ca, r)
		if errors.Is(err, errNodeIsDown) {
			leftOut = append(leftOut, r.describeError(err))
		} else if err != nil {
			return cmdenv.WithExitCode(cmdenv.ExitInternal, withRepeatAdvice(r.describeError(err)))
		}
	}
	if len(leftOut) > 0 {
		return cmdenv.WithExitCode(cmdenv.ExitInternal,
			fmt.Errorf("%s\n%s", listErrors("not all nodes are known to use a new certificate:", leftOut), mt.adviseOnRepeat()))
	}
	if err := mt.checkNoOtherMembers(ctx); err != nil {
		return err
	}
	_, err = fmt.Fprintln(mt.Stdout, "All nodes use their new certificates.")
	if err == nil && lockedOut != "" {
		return cmdenv.WithExitCode(cmdenv.ExitInternal,
			fmt.Errorf("%s\nUnless you have done that yourself, they are now locked out.\n%s",
				lockedOut, mt.dir.adviseOnLeftOutWorkers()))
	}
	return err
}

// loadRenewingCA loads the CA that signs the new certificates. It returns an error if that CA has
// expired, or if the admin capability does not trust it yet.
func (mt *maintenance) loadRenewingCA() (*mtls.Authority, error) {
	ca, err := tlsdir.LoadCA(mt.dir.joinPath("tls"))
	if err != nil {
		return nil, err
	}
	const advice = "rotate it, as docs/operate/keys.md says"
	switch left := ca.Cert.NotAfter.Sub(mt.Now()); {
	case left <= 0:
		return nil, fmt.Errorf("the cluster's CA expired on %s: %s", formatEnd(ca.Cert), advice)
	case !slices.Contains(mt.pins, mtls.Fingerprint(ca.Cert)):
		return nil, fmt.Errorf("%s does not trust the new CA yet: run `weir cap refresh` on every capability file first", mt.dir.adminFile())
	case left < 365*tlsdir.Day:
		mt.PrintStatus("warning: the cluster's CA ends on %s, and so will the new certificates: %s", formatEnd(ca.Cert), advice)
	}
	return ca, nil
}

// readCertificatesOf reads the certificates of the given nodes. A certificate counts as revoked if
// the ca.pem of the directory or of any of these nodes revokes it, because it may have been revoked
// from another copy of the directory.
func (mt *maintenance) readCertificatesOf(machines []*memberMachine) ([]renewal, error) {
	trust, err := osfile.ReadSmall(mt.dir.joinPath("tls", tlsdir.CAFile))
	// ca.pem may be missing, because an upgrade works without the CA.
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	renewals := make([]renewal, len(machines))
	errs := make([]error, len(machines))
	for i, m := range machines {
		old, err := m.remote.ReadNodeTLS()
		renewals[i] = renewal{memberMachine: m, old: old}
		errs[i] = m.describeError(err)
		trust = slices.Concat(trust, []byte("\n"), old.Trust)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	for i, r := range renewals {
		renewals[i].isRevoked = setup.IsRevoked(r.old.Certificate, trust)
	}
	return renewals, nil
}

// explainRevocation returns the error for a node whose certificate is revoked. The node gets no new
// key, because that would undo the revocation.
func (r renewal) explainRevocation() error {
	return fmt.Errorf("the certificate of node %s is revoked, so set-up gives its machine no new key\n"+
		"Remove the node. If you trust the machine again, renew it by hand: see docs/operate/keys.md", r.node.Name)
}

// checkAllRenewals collects every problem that would prevent a renewal, before any node is changed.
func (mt *maintenance) checkAllRenewals(ca *mtls.Authority) ([]renewal, error) {
	renewals, err := mt.readCertificatesOf(mt.machines)
	errs := []error{err}
	for _, r := range renewals {
		if !r.isRevoked {
			errs = append(errs, r.describeError(r.checkAccepts(ca)))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, cmdenv.UsageError("%w\nNothing has been changed. Fix this and run the command again", err)
	}
	return renewals, nil
}

// confirmChangeOfCA asks for confirmation if the new certificates come from a different CA than the
// old ones. lockedOut describes the workers that are known not to trust the new CA.
func (mt *maintenance) confirmChangeOfCA(ca *mtls.Authority, renewals []renewal) (lockedOut string, err error) {
	if !slices.ContainsFunc(renewals, func(r renewal) bool { return !r.isRevoked && r.changesCA(ca) }) {
		return "", nil
	}
	lockedOut, err = mt.dir.describeLeftOutWorkers()
	if err != nil {
		return "", cmdenv.UsageError("%w", err)
	}
	if lockedOut != "" {
		mt.AnnounceRisk(lockedOut + ". Unless you have done that yourself, this locks them out: " +
			"first run that command again until it reaches them.")
	}
	return lockedOut, mt.confirmRisk("The new certificates come from the new CA. Workers and clients whose capabilities " +
		"have not had `weir cap refresh` since the rotation began will no longer reach the cluster.")
}

// checkAccepts returns an error if the node would reject a new certificate from ca, because it does
// not trust that CA or its clock is wrong. The node could not restart with such a certificate
// either.
func (r renewal) checkAccepts(ca *mtls.Authority) error {
	if !slices.Contains(r.old.Pins, mtls.Fingerprint(ca.Cert)) {
		return errors.New("it does not trust the new CA yet: copy tls/ca.pem to every node first")
	}
	return r.checkClock()
}

func (r renewal) checkClock() error {
	switch skew := r.old.ClockSkew.Round(time.Second); {
	case skew < -maxClockLag:
		return fmt.Errorf("its clock is %v behind this machine's, so a new certificate would not be valid there yet: correct the clock", -skew)
	case skew > renewalMargin:
		return fmt.Errorf("its clock is %d days ahead of this machine's: correct the clock", skew/tlsdir.Day)
	}
	return nil
}

// changesCA reports whether the node's present certificate is from another CA than ca.
func (r renewal) changesCA(ca *mtls.Authority) bool {
	return r.old.Certificate.CheckSignatureFrom(ca.Cert) != nil
}

// listPinsWith returns the pins of the CAs that the node already trusts, plus the pin of ca.
func (r renewal) listPinsWith(ca *mtls.Authority) []mtls.Pin {
	if slices.Contains(r.old.Pins, mtls.Fingerprint(ca.Cert)) {
		return r.old.Pins
	}
	return append([]mtls.Pin{mtls.Fingerprint(ca.Cert)}, r.old.Pins...)
}

// makeRequest returns the request for the node's new certificate. It keeps the old certificate's
// hosts, such as a load balancer's name, and its validity period if that is longer than the
// default.
func (r renewal) makeRequest() mtls.Request {
	request := certificateRequest(*r.node)
	old := r.old.Certificate
	request.Hosts = listHostsToRenew(*r.node, old)
	request.Valid = max(request.Valid, old.NotAfter.Sub(old.NotBefore).Truncate(tlsdir.Day))
	return request
}

// listHostsToRenew returns the node's host and those of its old certificate.
func listHostsToRenew(n setup.Node, old *x509.Certificate) []string {
	hosts := append([]string{n.Host}, old.DNSNames...)
	for _, ip := range old.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// errNodeIsDown means that a node's certificate was replaced, but the node does not answer. Callers
// continue with the other nodes, so that their certificates do not expire.
var errNodeIsDown = errors.New("it has its new certificate, but does not answer")

// renewNode gives a node a new key and certificate, and waits until the node uses them. It saves
// them in the cluster directory first, so that any certificate on a node can later be revoked.
func (mt *maintenance) renewNode(ctx context.Context, ca *mtls.Authority, r renewal) error {
	out := mt.dir.tlsDir(*r.node)
	if err := tlsdir.CreateCert(mt.dir.joinPath("tls"), out, r.makeRequest()); err != nil {
		return err
	}
	certPEM, err1 := osfile.ReadSmall(filepath.Join(out, tlsdir.NodeFile))
	keyPEM, err2 := mtls.ReadSecret(filepath.Join(out, tlsdir.NodeKeyFile))
	pair, err3 := tls.X509KeyPair(certPEM, keyPEM)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	if err := mt.rewriteNodeFile(*r.node); err != nil {
		return err
	}
	if r.changesCA(ca) {
		if err := r.repinBackupAgent(r.listPinsWith(ca)); err != nil {
			return err
		}
	}
	if err := r.remote.ReplaceCertificate(r.old, mtls.Pair{CertPEM: certPEM, KeyPEM: keyPEM}); err != nil {
		return err
	}
	p, err := r.remote.ReadProcess(setup.NodeService)
	if err == nil && p.HasFailed { // The service may have failed because of its old certificate.
		err = r.remote.RestartService(setup.NodeService)
	}
	if err != nil {
		return err
	}
	if p.IsStopped {
		return fmt.Errorf("%w, because %s is stopped", errNodeIsDown, setup.NodeService.Unit)
	}
	if err := mt.awaitCertificate(ctx, ca, r, pair.Leaf); err != nil {
		return err
	}
	mt.PrintStatus("node %s uses a new certificate, which ends on %s", r.node.Name, formatEnd(pair.Leaf))
	return nil
}

// rewriteNodeFile keeps the node's file for weir setup apply up to date, if it has one.
func (mt *maintenance) rewriteNodeFile(n setup.Node) error {
	hasSameName := func(planned setup.Node) bool { return planned.Name == n.Name }
	if !hasFile(mt.dir.nodeFile(n)) || !slices.ContainsFunc(mt.plan.AllNodes(), hasSameName) {
		return nil
	}
	f, err := mt.dir.assembleNodeFile(mt.plan, n)
	if err != nil {
		return err
	}
	return mtls.WriteSecret(mt.dir.nodeFile(n), setup.Encode(f))
}

// awaitCertificate waits until the node presents the certificate want in a TLS handshake.
func (mt *maintenance) awaitCertificate(ctx context.Context, ca *mtls.Authority, r renewal, want *x509.Certificate) error {
	deadline := time.Now().Add(mt.Wait)
	return cmdenv.PollUntil(ctx, machinePollInterval, func() (bool, error) {
		served, err := mt.fetchCertificate(ctx, mt.Env, r.node.Address(), r.listPinsWith(ca))
		switch {
		case err == nil && served.Equal(want):
			return true, nil
		case time.Now().Before(deadline):
			return false, nil
		case err == nil:
			err = fmt.Errorf("it has its new certificate, but still presents another one at %s", r.node.Address())
		case mtls.Explain(err) != "":
			err = fmt.Errorf("it has its new certificate, but what it presents at %s is refused: %w", r.node.Address(), err)
		default:
			err = fmt.Errorf("%w: %w", errNodeIsDown, err)
		}
		return false, fmt.Errorf("%w\nIts log says:\n%s", err, r.remote.ReadLogTail(setup.NodeService))
	})
}

// fetchCertificate returns the certificate that a client would get from an address, if that client would accept it.
func fetchCertificate(ctx context.Context, e *cmdenv.Env, address string, pins []mtls.Pin) (*x509.Certificate, error) {
	text, err := e.ProxyURL()
	if err != nil {
		return nil, err
	}
	proxy, _ := dial.ParseProxy(text) // ProxyURL has checked it
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	raw, err := dial.Dialer{Proxy: proxy}.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, mtls.PinnedConfig(pins, address, mtls.ProtoGRPC))
	defer conn.Close()
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return conn.ConnectionState().PeerCertificates[0], nil
}

// checkNoOtherMembers returns an error if the cluster has members that were not renewed because the
// plan lacks them. While their certificates were expired, the nodes could not report these members.
func (mt *maintenance) checkNoOtherMembers(ctx context.Context) error {
	cl, err := mt.reconnect() // Use a new client, because the old one may still be backing off after failed connections.
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, m := range health.KnownMembers(cl.Survey(ctx)) {
		if !mt.hasFoundNode(m.Name) {
			return cmdenv.WithExitCode(cmdenv.ExitInternal,
				fmt.Errorf("the cluster also has node %q, which the plan lacks: run the command again to renew it", m.Name))
		}
	}
	return nil
}

func formatEnd(c *x509.Certificate) string { return c.NotAfter.UTC().Format(time.DateOnly) }
