//go:build linux

package processtest

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// After `weir cap revoke` and `weir pool rotate-key`, the revoked worker cannot connect or decrypt newly
// sealed secrets, whatever it kept. The other worker runs jobs sealed before and after, and loses no job on
// SIGHUP.
func TestRevokedWorkerIsLockedOut(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	v := newVault(w, "keys")
	value, file := v.newSecret("token")
	size := fmt.Sprintf("%d\n", len(value)+1)
	own := func(name string) (capFile, id string) {
		capFile = w.Path(name + ".cap")
		w.ok(w.AdminFile, "cap", "create", "worker", "--pool", "keys", "--note", name, "--keys-from", v.workerCap, "--file", capFile)
		listed := w.ok(w.AdminFile, "cap", "list")
		found := regexp.MustCompile(`(?m)^(\S+) .*\b` + name + `$`).FindStringSubmatch(listed)
		if found == nil {
			t.Fatalf("no capability of %s in\n%s", name, listed)
		}
		return capFile, found[1]
	}
	goodCap, _ := own("good")
	badCap, badID := own("bad")
	holds := func(who string, more ...string) *command {
		c := w.startWeir(v.ci, append(append([]string{"submit", "--pool", "keys"}, more...), "--secret", "token:"+file, "--",
			"sh", "-c", fmt.Sprintf(`while ! test -e %s/go; do sleep 0.05; done; wc -c < "$WEIR_SECRETS/token"`, w.shared))...)
		w.WaitUntil("a job on "+who, func() bool { return c.out.Contains("Building on " + who) })
		return c
	}
	bad := w.worker("keys", "bad", badCap, 4)
	moved := holds("bad")
	good := w.worker("keys", "good", goodCap, 4, "--label", "who=good")
	through := holds("good", "--label", "who=good")
	sealed := func(ci string) *command {
		return w.startWeir(ci, "submit", "--pool", "keys", "--secret", "token:"+file, "--", "sh", "-c", `wc -c < "$WEIR_SECRETS/token"`)
	}

	w.ok(w.AdminFile, "pool", "pause", "keys")
	older := sealed(v.ci)
	w.WaitUntil("the job to be accepted", func() bool { return older.err.Contains("paused") })
	w.ok(w.AdminFile, "cap", "revoke", badID)
	if code := w.waitForExit(bad); code != 4 || !strings.Contains(workerLog(w, "bad"), "revoked") {
		t.Errorf("the worker whose capability is revoked: exit code %d: %s", code, workerLog(w, "bad"))
	}
	before := w.recipient("keys")
	said := w.weir(w.AdminFile, "pool", "rotate-key", "keys", "--worker-cap", v.workerCap)
	key := regexp.MustCompile(`encrypted to key ([0-9a-f]{32}),`).FindStringSubmatch(said.Err)
	if said.Code != 0 || key == nil {
		t.Fatalf("exit code %d: %s", said.Code, said.Err)
	}
	fresh := w.Path("ci-new.cap")
	w.ok(v.ci, "cap", "derive", v.ci, "--pool-key", "keys="+key[1], "--file", fresh)
	newer := sealed(fresh)
	w.ok(w.AdminFile, "pool", "unpause", "keys")
	w.checkOutputHas(older.wait(), "Building on good\n"+size)
	w.WaitUntil("the job to wait for the new key", func() bool { return newer.err.Contains("has key " + key[1]) })

	// The new keys reach the good worker only, while it runs a job.
	both := w.Path("good-both.cap")
	w.ok(goodCap, "cap", "derive", goodCap, "--keys-from", v.workerCap, "--file", both)
	w.Must(os.Rename(both, goodCap))
	w.Must(good.Signal(syscall.SIGHUP))
	w.checkOutputHas(newer.wait(), "Building on good\n"+size)
	w.touch("go")
	for what, c := range map[string]*command{"that ran on the good worker through it all": through, "that was moved": moved} {
		a := c.wait()
		if want := map[bool]int{true: 1, false: 2}[c == through]; a.Code != 0 ||
			!strings.HasSuffix(a.Out, size+"Job succeeded\n") || strings.Count(a.Out+a.Err, "Building on") > want {
			t.Errorf("the job %s: exit code %d\n%s%s", what, a.Code, a.Err, a.Out)
		}
	}

	// The revoked worker's keys open secrets that were sealed before the rotation, and no newer ones.
	spec := func(recipient string) *pb.JobSpec {
		s := submit("keys", "true").Spec
		w.Must(seal.Seal(recipient, "keys", s, map[string][]byte{"token": []byte(value)}))
		return s
	}
	for who, c := range map[string]struct {
		capFile   string
		recipient string
		opens     bool
	}{
		"bad, before": {badCap, before, true}, "bad, after": {badCap, w.recipient("keys"), false},
		"good, before": {goodCap, before, true}, "good, after": {goodCap, w.recipient("keys"), true},
	} {
		keys, s := w.keysIn(c.capFile), spec(c.recipient)
		_, err := seal.Open(keys, "keys", s, s.Sealed.Box)
		if opens := err == nil; opens != c.opens || (err != nil && !errors.Is(err, seal.ErrNoKey)) {
			t.Errorf("%s the rotation: opened %t: %v", who, opens, err)
		}
		// Relabel the secrets with the worker's own key id, as a lying node could.
		s.Sealed.Key = keys[0].ID()
		if _, err := seal.Open(keys[:1], "keys", s, s.Sealed.Box); who == "bad, after" && err == nil {
			t.Errorf("%s the rotation: a box opens that says another key", who)
		}
	}
	// The revoked worker also cannot reconnect with a capability derived from its own.
	derived := w.Path("bad-again.cap")
	w.ok(badCap, "cap", "derive", badCap, "--keys-from", badCap, "--file", derived)
	if code := w.waitForExit(w.startWorker(nil, "keys", "bad-again", derived, 4)); code != 4 {
		t.Errorf("a revoked worker that comes again: exit code %d: %s", code, workerLog(w, "bad-again"))
	}
}

// recipient returns the pool's current public key, to which secrets are encrypted.
func (w *world) recipient(pool string) string {
	w.t.Helper()
	p, err := w.AdminClient.Admin().GetPool(w.ctx, &pb.GetPoolRequest{Name: pool})
	w.Must(err)
	return p.Config.GetRecipient()
}

// keysIn returns the pool keys in a worker's capability file.
func (w *world) keysIn(file string) (keys []seal.Key) {
	w.t.Helper()
	c, err := capability.Load(file)
	w.Must(err)
	for _, text := range c.Values(capability.ParamKey) {
		k, err := seal.ParseKey(text)
		w.Must(err)
		keys = append(keys, k)
	}
	if len(keys) == 0 {
		w.t.Fatalf("%s has no key", file)
	}
	return keys
}
