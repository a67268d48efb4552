//go:build linux

package processtest

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// vault is a pool with a key for secrets, created with the commands that an operator would use.
type vault struct {
	*world
	workerCap, ci string
	private       string // a directory outside the cluster's, for the files that hold secrets
}

func newVault(w *world, pool string) *vault {
	w.t.Helper()
	v := &vault{world: w, private: w.t.TempDir(), workerCap: w.Path(pool + "-worker.cap"), ci: w.Path(pool + "-ci.cap")}
	w.ok(w.AdminFile, "pool", "create", pool, "--worker-cap", v.workerCap)
	w.ok(w.AdminFile, "client", "add", pool+"-ci", "--pool", pool, "--file", v.ci)
	return v
}

// newSecret creates a unique value and a file that holds it.
func (v *vault) newSecret(name string) (value, file string) {
	v.t.Helper()
	value, file = "s3cr3t-"+rand.Text(), filepath.Join(v.private, name)
	v.Must(os.WriteFile(file, []byte(value+"\n"), 0o600))
	return value, file
}

// A client does not trust the nodes to say which key to encrypt secrets to. A job waits for a
// worker that holds the key. After a rotation, workers with the new key run jobs sealed to either
// key, and a worker that was left out cannot decrypt new secrets.
func TestPoolKeys(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	v := newVault(w, "keys")
	value, file := v.newSecret("token")
	tell := func(ci string, more ...string) *command {
		return w.startWeir(ci, append(append([]string{"submit", "--pool", "keys", "--secret", "token:" + file}, more...),
			"--", "sh", "-c", `wc -c < "$WEIR_SECRETS/token"`)...)
	}
	size := fmt.Sprintf("%d\n", len(value)+1)

	// A worker whose capability came without the key.
	keyless, _ := w.createCapability("keyless", &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{"keys"}})
	w.worker("keys", "keyless", keyless, 4)
	waits := tell(v.ci)
	w.WaitUntil("the job to say why it waits", func() bool { return waits.err.Contains("no connected worker of the pool has key ") })
	left := w.worker("keys", "left-out", v.workerCap, 4) // this worker never gets the new key
	w.checkOutputHas(waits.wait(), size)
	_ = left

	// A worker with a capability of its own, which has the pool's key.
	own, both := w.Path("own.cap"), w.Path("own-keys.cap")
	w.ok(w.AdminFile, "cap", "create", "worker", "--pool", "keys", "--file", own)
	w.ok(own, "cap", "derive", own, "--keys-from", v.workerCap, "--file", both)
	mine := w.worker("keys", "mine", both, 4)

	before := w.startWeir(v.ci, "submit", "--pool", "keys", "--", "sh", "-c", fmt.Sprintf("while ! test -e %s/go; do sleep 0.05; done", w.shared))
	w.WaitUntil("the job that runs through it all", func() bool { return before.out.Contains("Building on ") })
	held := w.Path("rotated.cap")
	text, err := os.ReadFile(v.workerCap)
	w.Must(err)
	w.Must(os.WriteFile(held, text, 0o600))
	said := w.weir(w.AdminFile, "pool", "rotate-key", "keys", "--worker-cap", held)
	key := regexp.MustCompile(`encrypted to key ([0-9a-f]{32}),`).FindStringSubmatch(said.Err)
	if said.Code != 0 || key == nil {
		t.Fatalf("exit code %d: %s", said.Code, said.Err)
	}

	// The submit capability names the old key.
	w.checkRefused(tell(v.ci).wait(), 2, key[1], "Either the key was rotated or a node is compromised", "weir cap derive", "Nothing was sent")
	fresh := w.Path("ci-new.cap")
	w.ok(v.ci, "cap", "derive", v.ci, "--pool-key", "keys="+key[1], "--file", fresh)
	sealed := tell(fresh)
	w.WaitUntil("the job to wait for the new key", func() bool { return sealed.err.Contains("has key " + key[1]) })

	// The new keys reach one worker.
	newer := w.Path("own-newer.cap")
	w.ok(own, "cap", "derive", own, "--keys-from", held, "--file", newer)
	w.Must(os.Rename(newer, both))
	sibling := w.Path("sibling.cap")
	w.ok(w.AdminFile, "cap", "create", "worker", "--pool", "keys", "--keys-from", held, "--file", sibling)
	for _, file := range []string{v.workerCap, held, both, sibling} {
		if text, _ := os.ReadFile(file); !strings.Contains(string(text), "&teams=yes&") {
			t.Errorf("%s lacks the new pool's mark for teams", file)
		}
	}
	w.Must(mine.Signal(syscall.SIGHUP))
	a := sealed.wait()
	w.checkOutputHas(a, "Building on mine\n"+size)
	w.touch("go")
	if a := before.wait(); a.Code != 0 || strings.Count(a.Out, "Building on") != 1 {
		t.Errorf("the job that ran through it all: exit code %d\n%s%s", a.Code, a.Err, a.Out)
	}

	// Neither capability shows its key when it is printed by mistake.
	c, err := capability.Load(held)
	w.Must(err)
	if strings.Contains(fmt.Sprintf("%+v", c), "SECRET-KEY") || len(c.Values(capability.ParamKey)) != 2 {
		t.Errorf("the rotated capability: %+v", c)
	}
	reader, _ := w.createCapability("reader", &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: "keys-ci"})
	w.checkRefused(tell(reader).wait(), 2, "has no key id", key[1])
}
