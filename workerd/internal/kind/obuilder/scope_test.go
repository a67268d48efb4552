//go:build linux

package obuilder_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

const uuid = `cat /proc/sys/kernel/random/uuid`

// buildInScope builds steps on busybox as a client of a scope does.
func (b *fixture) buildInScope(scope, steps string) (id, log string) {
	b.Helper()
	r := b.request(steps)
	r.Scope = scope
	r.Secrets = map[string][]byte{"s": []byte("equal")}
	return b.build(r)
}

// Files that one client's step leaves in a cache are visible only in its scope.
func TestCachesOfScopes(t *testing.T) {
	forEachStore(t, func(b *fixture) {
		const mount = `(run (cache (c (target /c))) (shell "`
		const look = mount + `cat /c/f || echo nothing"))`
		b.buildInScope("alice", mount+`echo planted > /c/f"))`)
		for _, c := range []struct{ scope, want string }{
			{"alice", "planted\n---> saved"}, {"bob", "nothing\n---> saved"}, {"", "nothing\n---> saved"},
			{"alice", "planted\n---> using"}, {"bob", "nothing\n---> using"},
		} {
			if _, log := b.buildInScope(c.scope, look); !strings.Contains(log, c.want) {
				b.Errorf("%q wants %q; log:\n%s", c.scope, c.want, log)
			}
		}
	})
}

// A result that may depend on caches, the network or secrets is found only in its scope, and so are the
// results based on it.
func TestResultsOfScopes(t *testing.T) {
	b := newFixture(t, "overlay")
	for _, fields := range []string{`(cache (c (target /c)))`, `(network host)`, `(secrets (s (target /s)))`} {
		steps := `(run ` + fields + ` (shell "` + uuid + `")) (run (shell "` + uuid + `"))`
		alice, _ := b.buildInScope("alice", steps)
		bob, log := b.buildInScope("bob", steps)
		if alice == bob || strings.Count(log, "---> saved") != 2 {
			t.Errorf("%s: bob gets alice's result; log:\n%s", fields, log)
		}
		if again, log := b.buildInScope("alice", steps); again != alice || strings.Contains(log, "---> saved") {
			t.Errorf("%s: alice does not get her own result; log:\n%s", fields, log)
		}
	}
}

// All scopes share results that depend only on the spec and the files it copies, even if those files were
// built separately.
func TestSharedResults(t *testing.T) {
	b := newFixture(t, "overlay")
	b.buildInScope("alice", `(run (shell "`+uuid+`")) (run (network host) (shell "`+uuid+`"))`)
	if _, log := b.buildInScope("bob", `(run (shell "`+uuid+`"))`); strings.Contains(log, "---> saved") {
		t.Errorf("bob does not get what is below alice's own result; log:\n%s", log)
	}
	build := func(scope string) (id, log string) {
		return b.build(obuilder.Request{Scope: scope, Spec: b.parse(`((build x ` + busybox(`(run (network host) (shell "echo equal > /f"))`) + `)` +
			`(from busybox) (shell /bin/sh -c) (copy (from (build x)) (src /f) (dst /f)) (run (shell "` + uuid + `")))`)})
	}
	alice, _ := build("alice")
	bob, log := build("bob")
	if alice != bob || strings.Count(log, "---> saved") != 1 {
		t.Errorf("equal files lead to %s and %s; log:\n%s", alice, bob, log)
	}
}

// openReleased opens a store that was filled by weir at commit 42e8b8d. The archive omits busybox.
func openReleased(t *testing.T) *fixture {
	t.Helper()
	testenv.NeedRoot(t)
	root := t.TempDir()
	if out, err := exec.Command("tar", "-xzf", "testdata/store-42e8b8d.tar.gz", "-C", root).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const base = "store/trees/ccf8c0830e884cb35d4727bef70ae641fc1799da11d6a22fc7de02515b6a63f6"
	bin := filepath.Join(root, base, "fs/bin")
	testenv.Must(t, errors.Join(os.Remove(bin), os.Rename(filepath.Join(enginetest.BusyboxTree(t), "bin"), bin)))
	return newFixtureIn(t, "overlay", root)
}

// In a store from weir at commit 42e8b8d, a client finds the shareable results, and none that other
// clients may have influenced. A build without a scope finds them all.
func TestReleasedStore(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	const shared, cached = `(run (shell "echo pure > /pure")) `, `(run (cache (c (target /c))) (shell "echo planted > /c/f; echo found $(cat /c/f)"))`
	const look = `(run (cache (c (target /c))) (shell "ls /c"))`
	b := openReleased(t)
	for _, steps := range []string{shared + cached + ` (run (shell "echo above"))`, shared + `(run (network host) (shell "echo host"))`} {
		if _, log := b.buildInScope("", steps); strings.Contains(log, "---> saved") {
			t.Errorf("without a scope a result is not found; log:\n%s", log)
		}
		if _, log := b.buildInScope("alice", steps); strings.Count(log, "---> using") != 2 {
			t.Errorf("alice does not find the two shared results alone; log:\n%s", log)
		}
	}
	if _, log := b.buildInScope("bob", look); strings.Contains(log, "\nf\n") {
		t.Errorf("bob sees the old cache; log:\n%s", log)
	}
	if _, log := b.buildInScope("", look); !strings.Contains(log, "\nf\n") {
		t.Errorf("without a scope the old cache is not found; log:\n%s", log)
	}
}

// A command may succeed under limits and yet produce less, so jobs with other limits do not get its result.
func TestResultsOfLimits(t *testing.T) {
	b := newFixture(t, "overlay")
	r := b.request(`(run (shell "x=$(sh -c 'for i in $(seq 40); do sleep 1 >&- & done; y=$(yes | head -c 64000000); echo all'); echo found $x"))`)
	for _, c := range []struct {
		limits container.Limits
		want   string
	}{
		{container.Limits{Memory: 32 << 20}, "found\n---> saved"}, {container.Limits{PIDs: 30}, "found\n---> saved"},
		{container.Limits{}, "found all\n---> saved"}, {container.Limits{PIDs: 30}, "found\n---> using"},
	} {
		r.Limits = c.limits
		if _, log := b.build(r); !strings.Contains(strings.ReplaceAll(log,
			"[the command succeeded, but one of its processes was killed at the memory limit of 32MiB]\n", ""), c.want) {
			t.Errorf("limits %v: want %q; log:\n%s", c.limits, c.want, log)
		}
	}
}
