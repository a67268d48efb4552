//go:build linux

package processtest

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// TestAccess tests which capabilities are accepted, and what happens when one is revoked.
func TestAccess(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	w.createClient("tests")
	t.Run("revoked-reader", func(t *testing.T) { testRevokedReader(w.forSubtest(t)) })
	t.Run("revoked-worker", func(t *testing.T) { testRevokedWorker(w.forSubtest(t)) })
	t.Run("secrets", func(t *testing.T) { testSecrets(w.forSubtest(t)) })
	t.Run("wrong", func(t *testing.T) { testWrongCapability(w.forSubtest(t)) })
	t.Run("expired", func(t *testing.T) { testExpiredCertificate(w.forSubtest(t)) })
}

// A capability is revoked while its holder is following a build log through a follower node.
func testRevokedReader(w *world) {
	capFile := w.createPool("read", nil)
	worker := w.worker("read", "r1", capFile, 1)
	job := w.gatedJob("read", "job")
	w.WaitUntil("the build", func() bool { return w.isJobAlive("job") })
	reader, id := w.createCapability("reader", &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ})
	_, followers := w.FindLeader()
	c := w.startWeir(w.capabilityFor(reader, followers[0]), "logs", "-f", fmt.Sprint(job))
	w.WaitUntil("the first line", func() bool { return c.out.Contains("Building on r1\n") })
	_, err := w.AdminClient.Admin().RevokeCapability(w.ctx, &pb.RevokeCapabilityRequest{Id: id})
	w.Must(err)
	a := c.wait()
	w.checkRefused(a, 4, "capability "+id+" was revoked", "weir cap create")
	w.checkRefused(w.weir(reader, "jobs"), 4, "capability "+id+" was revoked", "weir cap create")
	if !w.isJobAlive("job") {
		w.t.Error("the build has ended: its reader may have ended with it")
	}
	w.touch("job-1")
	w.waitForJob(job)
	w.Must(worker.Stop())
}

// A worker's capability is revoked: its leases end at once and its jobs run elsewhere. That does not count as
// a failed attempt, although the pool allows only one.
func testRevokedWorker(w *world) {
	good := w.createPool("work", &pb.PoolConfig{Attempts: 1, LeaseTtlMs: 120_000})
	bad, id := w.createCapability("bad", &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{"work"}})
	first := w.worker("work", "bad", bad, 1)
	job := w.gatedJob("work", "moved")
	w.WaitUntil("the build", func() bool { return w.isJobAlive("moved") })
	second := w.worker("work", "good", good, 1)
	w.ok(w.AdminFile, "cap", "revoke", id)
	revoked := time.Now()
	a := w.awaitAttempt(job, 2)
	w.t.Logf("the job ran elsewhere %v after the revocation", time.Since(revoked).Round(time.Millisecond))
	if code := w.waitForExit(first); code != 4 {
		w.t.Errorf("the revoked worker ended with exit code %d", code)
	}
	w.touch("moved-1") // no effect: the first attempt is no longer running
	w.touch("moved-2")
	j := w.waitForJob(job)
	if a.Worker != "good" || j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(j.Attempts) != 2 ||
		j.Attempts[0].Outcome.Kind != pb.OutcomeKind_OUTCOME_WORKER_REVOKED || w.endedAttempts("moved") != "2" {
		w.t.Errorf("the job (attempts %s ended): %v", w.endedAttempts("moved"), j)
	}
	w.Must(second.Stop())
}

// Capabilities of the wrong kind: each refusal names the remedy, has its own exit code, and is audited.
func testWrongCapability(w *world) {
	w.createPool("wrong", nil)
	reader, _ := w.createCapability("only-read", &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ})
	unknown := w.alteredAdminCap("unknown", func(c capability.Capability) (capability.Capability, error) {
		return capability.New(capability.NewToken(), c.Addrs(), c.Pins())
	})
	var pin mtls.Pin
	rand.Read(pin[:])
	otherCA := w.alteredAdminCap("other-ca", func(c capability.Capability) (capability.Capability, error) {
		return capability.New(c.Token(), c.Addrs(), []mtls.Pin{pin})
	})
	cutOff := w.Path("cut-off.cap")
	w.Must(os.WriteFile(cutOff, []byte("weir://abc@127.0.0.1:1/"), 0o600))
	public := w.Path("public.cap")
	w.Must(os.WriteFile(public, []byte(w.Admin.Reveal()), 0o644))

	submit := []string{"submit", "--pool", "wrong", "--", "true"}
	w.checkRefused(w.weir(unknown, submit...), 4, "does not know the capability's token", "weir cap create")
	w.checkRefused(w.weir(reader, submit...), 4, "submitting jobs is not allowed with a read capability", "weir cap create")
	w.checkRefused(w.weir(reader, "pool", "create", "x"), 4, "creating pools is not allowed with a read capability")
	w.checkRefused(w.weir(otherCA, "submit", "--pool", "wrong", "--retry-for", "3s", "--", "true"), 3, "is not the pinned one", "weir cap create")
	w.checkRefused(w.weir(cutOff, submit...), 2, cutOff)
	w.checkRefused(w.weir(public, submit...), 2, "chmod 600")
	w.checkRefused(w.weir("", submit...), 2, "no capability", "--connect", "WEIR_CAPABILITY")

	// A worker exits on a permanent refusal, with the same message.
	for file, says := range map[string]string{unknown: "does not know the capability's token", reader: "read capability"} {
		p := w.startWorker(nil, "wrong", filepath.Base(file)+"-worker", file, 1)
		if code := w.waitForExit(p); code != 4 {
			w.t.Errorf("a worker with %s ended with exit code %d", filepath.Base(file), code)
		}
		if said, _ := os.ReadFile(p.Log); !strings.Contains(string(said), says) || !strings.Contains(string(said), "weir cap create") {
			w.t.Errorf("a worker with %s: %s", filepath.Base(file), said)
		}
	}
	audit := ""
	for _, n := range w.Nodes {
		audit += nodeLog(n)
	}
	for _, line := range []string{"kind=unauthenticated", "kind=denied"} {
		if !strings.Contains(audit, line) {
			w.t.Errorf("no audit line says %s", line)
		}
	}
	if strings.Contains(audit, w.Admin.Token().Reveal()) {
		w.t.Error("a node's log holds a token")
	}
}

// alteredAdminCap returns the file of a modified copy of the admin capability.
func (w *world) alteredAdminCap(name string, change func(capability.Capability) (capability.Capability, error)) string {
	w.t.Helper()
	c, err := change(w.Admin)
	w.Must(err)
	file := w.Path(name + ".cap")
	w.Must(c.Save(file))
	return file
}

// A node's certificate expires. Clients that dial it are told so and what to do, as is an operator who
// restarts the node.
func testExpiredCertificate(w *world) {
	dir := w.Path("expiring")
	ca, err := mtls.NewAuthority("expiring", time.Hour)
	w.Must(err)
	w.Must(os.MkdirAll(dir, 0o700))
	w.Must(os.WriteFile(filepath.Join(dir, "ca.pem"), ca.CertPEM(), 0o644))
	address := freePort(w)
	flags := []string{"server", "--name", "old", "--data-dir", filepath.Join(dir, "data"), "--tls-dir", dir,
		"--listen", address, "--http-listen", "", "--bootstrap-expect", "1"}
	var server *command
	var end time.Time
	// Retry with a longer validity if the certificate expired first: a busy machine needs longer to
	// start a node.
	for left := 3 * time.Second; server == nil || (server.hasExited() && left < testTimeout); left *= 3 {
		end = time.Now().Add(left)
		pair, err := ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: "old", Hosts: []string{"127.0.0.1"}, NotBefore: end.Add(-time.Hour), Valid: time.Hour})
		w.Must(err)
		w.Must(pair.Save(filepath.Join(dir, "node.pem"), filepath.Join(dir, "node-key.pem")))
		server = w.startWeir("", flags...)
		w.WaitUntil("the node to serve", func() bool { return server.err.Contains("leading") || server.hasExited() })
	}
	w.WaitUntil("the certificate to expire", func() bool { return time.Now().After(end.Add(time.Second)) })

	c, err := capability.New(capability.NewToken(), []string{address}, []mtls.Pin{mtls.Fingerprint(ca.Cert)})
	w.Must(err)
	file := filepath.Join(dir, "old.cap")
	w.Must(c.Save(file))
	w.checkRefused(w.weir(file, "submit", "--pool", "p", "--retry-for", "2s", "--", "true"), 3, "the certificate of old has expired", "weir tls cert create")
	w.checkRefused(w.weir("", "admin", "init", "--tls-dir", dir, "--node", address, "--file", filepath.Join(dir, "admin.cap")),
		2, "the certificate of old has expired", "weir tls cert create")
	server.signal(syscall.SIGTERM)
	if a := server.wait(); a.Code != 0 {
		w.t.Errorf("the node ended with exit code %d: %s", a.Code, a.Err)
	}
	w.checkRefused(w.weir("", flags...), 7, "the certificate of old has expired", "weir tls cert create")
}
