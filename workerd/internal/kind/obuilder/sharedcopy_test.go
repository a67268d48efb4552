//go:build linux

package obuilder_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/container/store/overlay"
	"github.com/weirbuild/weir/workerd/internal/container/store/storetest"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
	"github.com/weirbuild/weir/workerd/internal/git"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
)

// commit is a context that builds share, as jobs share the checkout of a commit.
type commit struct{ files *obuilder.Checkout }

func (commit) Fingerprint(context.Context, []git.Selection, io.Writer) ([]string, error) {
	return nil, nil
}
func (c commit) Checkout(context.Context, io.Writer) (*obuilder.Checkout, error) { return c.files, nil }
func (commit) Release()                                                          {}

// checkOut returns a commit that is large enough for a shared copy. Its file "value" has the given content.
func (b *fixture) checkOut(value string) commit {
	files := map[string]string{"value": value + "\n", "link": "->value", "run": "x"}
	for i := range 250 {
		files[fmt.Sprintf("packages/p%d/opam", i)] = fmt.Sprintln(i)
	}
	dir := b.writeFiles(files)
	testenv.Must(b, os.Chmod(filepath.Join(dir, "run"), 0o755))
	return commit{&obuilder.Checkout{Dir: dir}}
}

func (b *fixture) requestAt(c commit, steps string) obuilder.Request {
	b.Helper()
	r := b.request(steps)
	r.Lazy = c
	return r
}

// listShared returns the ids of the shared copies.
func (b *fixture) listShared() (ids []string) {
	hidden, err := filepath.Glob(filepath.Join(b.root, "store/trees/*/fs/.weir-*"))
	testenv.Must(b, err)
	for _, path := range hidden {
		if info, err := os.Lstat(path); err == nil && info.IsDir() { // the others are whiteouts
			ids = append(ids, filepath.Base(filepath.Dir(filepath.Dir(path))))
		}
	}
	return ids
}

func (b *fixture) wantCopies(own, shared int) {
	b.Helper()
	gotOwn, gotShared := b.metricValue("copies_total", "own"), b.metricValue("copies_total", "shared")
	if gotOwn != own || gotShared != shared {
		b.Errorf("%d own and %d shared copies, want %d and %d", gotOwn, gotShared, own, shared)
	}
}

func runStep(command string) string { return fmt.Sprintf("(run (shell %q))", command) }

func copyStep(source, dest string) string {
	return fmt.Sprintf("(copy (src %s) (dst %s))", source, dest)
}

func baseStep(n int) string { return runStep(fmt.Sprintf("echo %d >/base", n)) }

// buildBases builds baseStep(0) and the following ones.
func (b *fixture) buildBases(count int) (ids []string) {
	b.Helper()
	for n := range count {
		id, _ := b.build(b.request(baseStep(n)))
		ids = append(ids, id)
	}
	return ids
}

const (
	asUser = "(user (uid 1000) (gid 1000))"
	asRoot = "(user (uid 0) (gid 0))"
)

var copyAll = copyStep(".", "/r/")

// awkwardCopies have a command that makes the base, and the steps that follow.
var awkwardCopies = []struct {
	base, steps string
	isShared    bool
}{
	{"mkdir -p /h/o/r/old; chown -R 1000:1000 /h/o", asUser + "(workdir /h/o)" + runStep("rm -rf r/") + copyStep(".", "r/"), true},
	{"true", asUser + copyAll +
		runStep("cd /r; echo more >>value; chmod 600 run; ln packages/p1/opam hard; echo x >>hard; rm -r packages/p2; mv packages/p3 moved") +
		asRoot + runStep("mv /r /s; mkdir /r; mv /s/packages/p4 /r/p4") + runStep("mv /s/moved/opam /r/p4/m; rm -r /s/packages/p5; mkdir /s/packages/p5"), true},
	{"true", asUser + copyStep(".", "/new/parents/r"), true},
	{"mkdir -p /x/y; chown 7:8 /x/y; chmod 2751 /x/y; chmod 1777 /x; chmod 751 /; ln -s ../../x/y /l", asUser + copyStep(".", "/l/r/"), true},
	{"mkdir -p /p/r/old", runStep("rm -rf /p; mkdir /p") + copyStep(".", "/p/r/"), true},
	{"true", copyStep(".", "/a/") + copyStep(".", "/b/") + copyStep("packages", "/c/"), true},
	{"true", copyStep("value", "/first") + copyStep("packages", "/in/"), true},
	{"true", copyAll + runStep("rm -rf /r"), true},
	{"mkdir /r; echo old >/r/old", asUser + copyAll, false},
	{"mkdir /x; ln -s x /r", asUser + copyAll, false},
	{"ln -s nowhere /r", copyStep(".", "/r/sub/"), false},
	{"ln -s nowhere /r", copyStep(".", "/r"), false},
	{"echo >/r", copyAll, false},
	{"true", asUser + copyStep(".", "/"), false},
	{"true", copyStep("packages value", "/r/"), false},
	{"mkdir /acl", copyStep(".", "/acl/new/r/"), false},
}

// defaultACL is the extended attribute for "user::rwx,user:7:rwx,group::r-x,mask::rwx,other::r-x".
const defaultACL = "\x02\x00\x00\x00" + "\x01\x00\x07\x00\xff\xff\xff\xff" + "\x02\x00\x07\x00\x07\x00\x00\x00" +
	"\x04\x00\x05\x00\xff\xff\xff\xff" + "\x10\x00\x07\x00\xff\xff\xff\xff" + "\x20\x00\x05\x00\xff\xff\xff\xff"

var imageAge = regexp.MustCompile(`\(resolved .*`)

// copyOutcome is what users can see of a build.
type copyOutcome struct {
	id, err, log string
	tree         storetest.Listing
}

// buildAwkwardCopies builds the first awkwardCopies and a nested one. Each ends with a step that prints what it sees.
func (b *fixture) buildAwkwardCopies(count int) (outcomes []copyOutcome) {
	look := asRoot + runStep(`cd /; find $(ls -A | grep -vxE 'bin|dev|etc|proc|sys') | sort | xargs stat -c '%N %F %a %u %g' | md5sum`)
	source := b.checkOut("A")
	var requests []obuilder.Request
	for i, c := range awkwardCopies[:count] {
		base := runStep(fmt.Sprint(c.base, " # ", i))
		id, _ := b.build(b.request(base))
		err := unix.Setxattr(filepath.Join(b.root, "store/trees", id, "fs/acl"), "system.posix_acl_default", []byte(defaultACL), 0)
		if !errors.Is(err, fs.ErrNotExist) {
			testenv.Must(b, err)
		}
		requests = append(requests, b.requestAt(source, base+c.steps+look))
	}
	nested := fmt.Sprintf(`((build x %s) (from busybox) (shell /bin/sh -c) (copy (from (build x)) (src /) (dst /from)) %s)`, busybox(copyAll), look)
	requests = append(requests, obuilder.Request{Spec: b.parse(nested), Lazy: source})

	var builds []*runningBuild
	for _, r := range requests {
		builds = append(builds, b.start(r))
	}
	for _, s := range builds {
		testenv.Receive(b, s.ended)
		log := imageAge.ReplaceAllString(s.String(), "")
		outcomes = append(outcomes, copyOutcome{id: s.id, err: fmt.Sprint(s.err), log: log, tree: b.listWithTimes(s.id)})
	}
	return outcomes
}

// listWithTimes lists a result, and says for each path whether it has a whole second as its time, and which ACL.
func (b *fixture) listWithTimes(id string) storetest.Listing {
	v, err := b.store.Open(id)
	testenv.Must(b, err)
	defer v.Close()
	all := storetest.List(b, v.Dir())
	for path := range all {
		info, err := os.Lstat(v.Dir() + path)
		testenv.Must(b, err)
		aclBytes, _ := unix.Lgetxattr(v.Dir()+path, "system.posix_acl_access", nil)
		all[path] += fmt.Sprint(" ", info.ModTime().Nanosecond() == 0, aclBytes)
	}
	return all
}

func (b *fixture) isSharing(id string) bool {
	return !b.store.(*overlay.Store).CanShare(id)
}

func TestSharedCopiesEqualPlainCopies(t *testing.T) {
	for name, configure := range map[string]func(*runc.Config){
		"user namespaces": nil,
		"runc":            func(c *runc.Config) { c.Protections = runc.Protections{} },
		"gVisor":          func(c *runc.Config) { *c = runc.Config{Dir: c.Dir, Program: "runsc"} },
	} {
		t.Run(name, func(t *testing.T) {
			if name == "gVisor" {
				testenv.Need(t, "runsc", "runsc")
			}
			count := len(awkwardCopies)
			if configure != nil {
				count = 2 // These cover what a step can see and change. The others do not depend on the sandbox.
			}
			sharing, plain := newFixture(t, "overlay"), newFixture(t, "overlay")
			plain.wrapStore = func(s *overlay.Store) container.Store { return struct{ container.Store }{s} }
			for _, b := range []*fixture{sharing, plain} {
				b.configureSandbox = configure
				b.reopen()
			}
			wanted := plain.buildAwkwardCopies(count)
			for i, got := range sharing.buildAwkwardCopies(count) {
				want := wanted[i]
				if got.id != want.id || got.err != want.err || got.log != want.log {
					t.Errorf("case %d ends with %s, %s:\n%s\nwant %s, %s:\n%s", i, got.id, got.err, got.log, want.id, want.err, want.log)
				}
				if difference := got.tree.DescribeDifference(want.tree); difference != "" {
					t.Errorf("case %d:\n%.2000s", i, difference)
				}
				if i < count && sharing.isSharing(got.id) != awkwardCopies[i].isShared {
					t.Errorf("case %d is shared: %v; log:\n%s", i, sharing.isSharing(got.id), got.log)
				}
			}
			for _, metric := range []string{"cache_hits_total", "cache_misses_total"} {
				if got, want := sharing.metricValue(metric), plain.metricValue(metric); got != want {
					t.Errorf("%s is %d, want %d", metric, got, want)
				}
			}
		})
	}
}

func TestChangesToASharedCopyStayOnTheirBase(t *testing.T) {
	b := newFixture(t, "overlay")
	b.buildBases(3)
	source := b.checkOut("A")
	before, _ := b.build(b.requestAt(source, baseStep(0)+copyAll))
	want := b.listing(before, "r")
	b.build(b.requestAt(source, baseStep(1)+copyAll+
		runStep("cd /r; echo B >value; chmod 600 run; ln packages/p1/opam hard; echo x >>hard; rm -r packages/p2; mv packages/p3 moved")))
	after, _ := b.build(b.requestAt(source, baseStep(2)+copyAll))
	if b.listing(before, "r") != want || b.listing(after, "r") != want {
		t.Error("a step has changed the files of another base")
	}
	b.wantCopies(1, 2)
}

// copyOntoTwoBases returns two results that share a copy, their bases, and the shared result.
func (b *fixture) copyOntoTwoBases() (users, bases []string, shared string) {
	b.Helper()
	bases = b.buildBases(2)
	source := b.checkOut("A")
	for n := range bases {
		id, _ := b.build(b.requestAt(source, baseStep(n)+copyAll))
		users = append(users, id)
	}
	all := b.listShared()
	if len(all) != 1 {
		b.Fatalf("the shared copies are %v", all)
	}
	return users, bases, all[0]
}

func TestSharedCopyIsPrunedAfterItsUsers(t *testing.T) {
	b := newFixture(t, "overlay")
	users, _, shared := b.copyOntoTwoBases()
	b.reopen()
	for b.Count() > 0 {
		if n, err := b.Prune(t.Context(), time.Now().Add(time.Hour), 1); n != 1 || err != nil {
			t.Fatalf("pruned %d of %d: %v", n, b.Count(), err)
		}
		if !b.Has(shared) && (b.Has(users[0]) || b.Has(users[1])) {
			t.Fatal("the shared copy is gone before its users")
		}
	}
	if left := b.listShared(); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

func TestDeletingEitherParentDeletesTheUsersOfASharedCopy(t *testing.T) {
	b := newFixture(t, "overlay")
	users, bases, shared := b.copyOntoTwoBases()
	testenv.Must(t, b.Delete(bases[0]))
	if b.Has(users[0]) || !b.Has(users[1]) || !b.Has(shared) {
		t.Error("deleting a base must delete its own user alone")
	}
	testenv.Must(t, b.Delete(shared))
	if b.Has(users[1]) || !b.Has(bases[1]) {
		t.Error("deleting the shared copy must delete its user, but not that user's base")
	}
}

func TestRebootThatLosesASharedCopyLosesItsUsers(t *testing.T) {
	b := newFixture(t, "overlay")
	users, bases, shared := b.copyOntoTwoBases()
	b.close()
	testenv.Must(t, os.WriteFile(filepath.Join(b.root, "store/unsynced", "tree-"+shared+".1"), nil, 0o600))
	testenv.Must(t, os.WriteFile(filepath.Join(b.root, "store/boot"), []byte("an earlier boot"), 0o600))
	b.open("overlay")
	trees, err := b.store.List()
	if err != nil || len(trees) != 3 || b.Has(users[0]) || b.Has(users[1]) || !b.Has(bases[0]) || !b.Has(bases[1]) {
		t.Errorf("the trees are %v, %v; want the image and the bases %v", trees, err, bases)
	}
	b.build(b.requestAt(b.checkOut("A"), baseStep(0)+copyAll+runStep("grep -x A /r/value")))
}

// holdingStore holds each new tree without a base until the test lets it go on.
type holdingStore struct {
	*overlay.Store
	arrived, release chan struct{}
}

func (s holdingStore) Create(id, base string) (container.Draft, error) {
	if base == "" {
		s.arrived <- struct{}{}
		<-s.release
	}
	return s.Store.Create(id, base)
}

// startHeldCopies starts a build whose shared copy is held, one that waits on the same base, and one on another.
func (b *fixture) startHeldCopies(source commit) (builds []*runningBuild, release func()) {
	b.buildBases(2)
	held := holdingStore{arrived: make(chan struct{}, 10), release: make(chan struct{})}
	b.wrapStore = func(s *overlay.Store) container.Store {
		held.Store = s
		return held
	}
	b.reopen()
	for i, base := range []int{0, 0, 1} {
		s := b.start(b.requestAt(source, baseStep(base)+copyAll+runStep("grep -x A /r/value")))
		builds = append(builds, s)
		if i == 0 {
			testenv.Receive(b, held.arrived)
		}
		b.awaitOutput(s, "(copy ")
	}
	testenv.WaitUntil(b, "the copy steps of both bases", func() bool { return b.metricValue("cache_misses_total") == 2 })
	return builds, func() { close(held.release) }
}

func TestSharedCopySurvivesTheBuildThatWritesIt(t *testing.T) {
	b := newFixture(t, "overlay")
	builds, release := b.startHeldCopies(b.checkOut("A"))
	builds[0].leave(errLeft)
	release()
	for i, s := range builds {
		testenv.Receive(t, s.ended)
		hasLeft := i == 0 && errors.Is(s.err, errLeft)
		if !hasLeft && (i == 0 || s.err != nil) {
			t.Errorf("build %d: %v; log:\n%s", i, s.err, s)
		}
	}
	if _, err := b.Prune(t.Context(), time.Now().Add(time.Hour), 100); err != nil || b.Count() != 0 {
		t.Errorf("%d results stay pinned: %v", b.Count(), err)
	}
}

func TestSharedCopyOnAFullDisk(t *testing.T) {
	testenv.NeedRoot(t)
	disktest.Disk(t, 32<<20, func(t *testing.T, dir string) {
		b := newFixtureIn(t, "overlay", dir)
		source := b.checkOut("A")
		builds, release := b.startHeldCopies(source)
		filler := disktest.Fill(t, dir)
		release()
		for _, s := range builds {
			testenv.Receive(t, s.ended)
			_, isOnFullDisk := errors.AsType[*diskspace.FullError](s.err)
			if !isOnFullDisk || !errors.Is(s.err, syscall.ENOSPC) || strings.Contains(s.String(), ".weir-") {
				t.Errorf("%v; log:\n%s", s.err, s)
			}
		}
		if left := b.listShared(); len(left) > 0 {
			t.Errorf("left: %v", left)
		}
		testenv.Must(t, os.Remove(filler))
		b.build(b.requestAt(source, baseStep(1)+copyAll+runStep("test $(find /r -name opam | wc -l) = 250")))
	})
}
