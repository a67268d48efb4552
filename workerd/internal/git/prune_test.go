//go:build linux

package git

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"golang.org/x/sync/errgroup"
)

// A clone of an incompressibleRepo takes between 1 and 1.5 times this size.
const incompressibleSize = 400 << 10

// incompressibleRepo creates a repository that git cannot compress.
func (s *server) incompressibleRepo(t *testing.T, name string) (url, commit string) {
	t.Helper()
	r := s.repo(t, name)
	noise := make([]byte, incompressibleSize)
	rand.Read(noise)
	testenv.Must(t, os.WriteFile(filepath.Join(r.work, "noise"), noise, 0o600))
	return r.url, r.commitAndPush()
}

// needsFetch reports whether a checkout had to fetch.
func (b *fixture) needsFetch(t *testing.T, s *server, url, commit string) bool {
	t.Helper()
	before := s.fetches.Load()
	b.mustCheckout(t, url, commit)
	return s.fetches.Load() > before
}

func TestPruneRemovesLeastRecentlyUsed(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newLimitedFixture(t, 3*incompressibleSize)
	url := map[string]string{}
	commit := map[string]string{}
	for _, name := range []string{"a", "b", "c"} {
		url[name], commit[name] = s.incompressibleRepo(t, name)
	}
	for _, step := range []struct {
		name    string
		fetches bool
	}{
		{"a", true}, {"b", true}, {"a", false},
		{"c", true}, // b was used longest ago
		{"a", false}, {"c", false},
		{"b", true}, // now a was used longest ago
		{"c", false}, {"a", true},
	} {
		if got := b.needsFetch(t, s, url[step.name], commit[step.name]); got != step.fetches {
			t.Fatalf("a checkout of %s fetches: %v, want %v", step.name, got, step.fetches)
		}
	}
	reg := prometheus.NewRegistry()
	reg.MustRegister(b.metrics.pruning)
	if all, err := reg.Gather(); err != nil || all[0].Metric[0].Histogram.GetSampleCount() != 3 {
		t.Errorf("the time of three prunes is measured as %v, %v", all, err)
	}
	if left, _ := filepath.Glob(filepath.Join(b.dir, "?-*")); len(left) != 4 {
		t.Errorf("the cache has %q, want two clones and their locks", left)
	}
}

// However small the limit is, pruning keeps a clone that a job is still reading, and the most
// recently used clone.
func TestPruneKeepsClonesInUse(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newLimitedFixture(t, 1)
	usedURL, usedCommit := s.incompressibleRepo(t, "used")
	b.mustCheckout(t, usedURL, usedCommit)
	used := b.cloneOf(Request{URL: usedURL, Commits: []string{usedCommit}}, nil)
	unlock, err := used.lock(t.Context(), osfile.Shared)
	testenv.Must(t, err)
	defer unlock()
	lastURL, lastCommit := s.incompressibleRepo(t, "last")
	b.mustCheckout(t, lastURL, lastCommit)
	testenv.Must(t, b.Maintain(t.Context()))
	if b.needsFetch(t, s, usedURL, usedCommit) {
		t.Error("a clone was pruned while it was in use")
	}
	if b.needsFetch(t, s, lastURL, lastCommit) {
		t.Error("the clone that was used last was pruned")
	}
	unlock()
	testenv.Must(t, b.Maintain(t.Context()))
	if !b.needsFetch(t, s, usedURL, usedCommit) {
		t.Error("a clone over the limit was not pruned once nobody used it")
	}
}

// A disk that clones have filled recovers: the least recently used ones are removed until there is
// room, except those in use.
func TestPruneUntil(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newLimitedFixture(t, 0)
	url, commit := map[string]string{}, map[string]string{}
	for _, name := range []string{"used", "old", "new"} {
		url[name], commit[name] = s.incompressibleRepo(t, name)
		b.mustCheckout(t, url[name], commit[name])
	}
	unlock, err := b.cloneOf(Request{URL: url["used"], Commits: []string{commit["used"]}}, nil).lock(t.Context(), osfile.Shared)
	testenv.Must(t, err)
	defer unlock()
	has := func(name string) bool {
		return b.HasClone(b.Clone(Request{URL: url[name], Commits: []string{commit[name]}}))
	}
	for _, step := range []struct {
		unused time.Duration
		until  string // prune until this clone is gone
		left   []string
	}{
		{time.Hour, "old", []string{"used", "old", "new"}},
		{0, "old", []string{"used", "new"}},
		{0, "used", []string{"used"}},
	} {
		testenv.Must(t, b.PruneUntil(t.Context(), step.unused, func() bool { return !has(step.until) }))
		var left []string
		for _, name := range []string{"used", "old", "new"} {
			if has(name) {
				left = append(left, name)
			}
		}
		if !slices.Equal(left, step.left) {
			t.Errorf("%+v: left are %q", step, left)
		}
	}
}

// Checkouts stay complete even if clones are pruned while jobs wait, fetch and pack.
func TestPruneDuringConcurrentCheckouts(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newLimitedFixture(t, 1)
	var urls, commits []string
	for _, name := range []string{"a", "b", "c"} {
		url, commit := s.incompressibleRepo(t, name)
		urls, commits = append(urls, url), append(commits, commit)
	}
	var jobs errgroup.Group
	for i := range 12 {
		jobs.Go(func() error {
			dir, log, err := b.checkout(t.Context(), urls[i%len(urls)], commits[i%len(urls)])
			if err != nil {
				t.Log(log)
				return err
			}
			_, err = os.Stat(filepath.Join(dir, "noise"))
			return err
		})
	}
	if err := jobs.Wait(); err != nil {
		t.Error(err)
	}
	b.needsFetch(t, s, urls[0], commits[0])
	if b.needsFetch(t, s, urls[0], commits[0]) {
		t.Error("the clone that was just made is not used")
	}
}

// Operators delete the clones to make room.
func TestCheckoutMakesTheDeletedCacheAgain(t *testing.T) {
	r, b := newServer(t).repo(t, "project"), newFixture(t)
	commit := r.commitAndPush("file", "one")
	testenv.Must(t, os.RemoveAll(b.dir))
	b.mustCheckout(t, r.url, commit)
}

func TestStartRemovesHalfClones(t *testing.T) {
	s, b := newServer(t), newLimitedFixture(t, 0)
	url, commit := s.incompressibleRepo(t, "a")
	b.mustCheckout(t, url, commit)
	bare := b.cloneOf(Request{URL: url, Commits: []string{commit}}, nil).bare
	foreign := []string{filepath.Join(b.dir, "other.git"), filepath.Join(b.dir, "other.git"+removingSuffix)}
	for _, dir := range append(foreign, bare+partialSuffix, bare+removingSuffix) {
		write(t, filepath.Join(dir, "HEAD"), "x")
	}
	if _, err := New(t.Context(), Config{Dir: b.dir, Runner: b.runner, Limit: 1}); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(filepath.Join(b.dir, "*.git*")); !slices.Equal(left, append([]string{bare}, foreign...)) {
		t.Errorf("after a start the cache has %q, want %s and what is not the worker's", left, bare)
	}
}

// A worker error lets the job move to a sound worker.
func TestBrokenGitIsTheWorkersFault(t *testing.T) {
	r := newServer(t).repo(t, "project")
	commit := r.commitAndPush("file", "one")
	for _, failure := range []string{
		"exit 127",
		"echo 'git-remote-https: error while loading shared libraries: libcurl.so.4' >&2; exit 128",
	} {
		b, bin := newFixture(t), t.TempDir()
		script := "#!/bin/sh\ncase \"$*\" in *fetch*|*ls-remote*) " + failure + ";; esac\nPATH='" + b.path + "' exec git \"$@\"\n"
		testenv.Must(t, os.WriteFile(filepath.Join(bin, "git"), []byte(script), 0o755))
		b.path = bin + ":" + b.path
		_, _, err := b.checkout(t.Context(), r.url, commit)
		if _, isJobsFault := errors.AsType[*jobfault.Failure](err); err == nil || isJobsFault {
			t.Errorf("%s: %T %v", failure, err, err)
		}
	}
}
