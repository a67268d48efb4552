//go:build linux

package storetest

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/container"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first random history of a cache")
	histories = flag.Uint64("histories", 2, "number of random histories of a cache")
)

// cacheModel is the rule of container.Store.Cache, applied to whole trees in memory.
type cacheModel struct{ versions []Listing }

func (m *cacheModel) newest() Listing { return m.versions[len(m.versions)-1] }

// commit applies the files of a step that began with the version start, and says what became of them.
func (m *cacheModel) commit(start int, files Listing) (outcome string) {
	switch {
	case maps.Equal(files, m.versions[start]):
		return "unchanged"
	case start == len(m.versions)-1:
		m.versions = append(m.versions, files)
		return "first"
	case !files.includes(m.versions[start]):
		return "has rewritten"
	}
	for i := start + 1; i < len(m.versions); i++ {
		if !m.versions[i].includes(m.versions[i-1]) {
			return "follows a rewrite"
		}
	}
	union := maps.Clone(files)
	maps.Copy(union, m.newest())
	if !union.includes(files) {
		return "differs"
	}
	if !maps.Equal(union, m.newest()) {
		m.versions = append(m.versions, union)
	}
	return "merged"
}

// modelStep is a running step of a random history.
type modelStep struct {
	draft container.CacheDraft
	start int // index in cacheModel.versions
	files Listing
}

// randomHistory runs overlapping steps on a cache and on its model.
type randomHistory struct {
	*suite
	name     string
	random   *rand.Rand
	model    cacheModel
	running  []modelStep
	outcomes map[string]int

	makesLinks bool
}

func testCacheHistories(s *suite) {
	const events = 300
	outcomes := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*histories; seed++ {
		h := randomHistory{
			suite:      s,
			name:       fmt.Sprint("seed ", seed),
			random:     rand.New(rand.NewPCG(seed, 0)),
			outcomes:   outcomes,
			makesLinks: seed%2 == 1,
		}
		h.run(events)
	}
	s.Log(outcomes)
	if len(outcomes) < 7 {
		s.Errorf("the histories do not reach every part of the rule: %v", outcomes)
	}
}

func (h *randomHistory) run(events int) {
	empty := h.TempDir()
	h.must(os.Chmod(empty, 0o755))
	h.model.versions = []Listing{listWithoutOwner(h.suite, empty)}
	defer h.killWorker()
	for range events {
		switch {
		case h.random.IntN(100) == 0:
			h.killWorker()
		case len(h.running) <= h.random.IntN(4):
			h.startStep()
		default:
			h.finishStep()
		}
	}
	h.startStep()
}

// killWorker reopens the store without ending its drafts.
func (h *randomHistory) killWorker() {
	h.closeStore()
	h.openStore()
	h.running = nil
}

func (h *randomHistory) startStep() {
	draft := h.openAs(h.name, h.random.Uint32N(3))
	h.wantOwnLinks("a new step", draft.Dir())
	h.wantListing("a new step", draft.Dir(), h.model.newest())
	editor := randomEditor{
		suite:      h.suite,
		random:     h.random,
		root:       draft.Dir(),
		makesLinks: h.makesLinks,
		paths:      slices.Sorted(maps.Keys(h.model.newest())),
	}
	editor.editTree()
	if len(h.model.versions) == 1 { // The model leaves out the mode of a cache that has never had a file.
		h.writeFile(filepath.Join(draft.Dir(), "first"), "")
	}
	h.running = append(h.running, modelStep{draft: draft, start: len(h.model.versions) - 1, files: listWithoutOwner(h.suite, draft.Dir())})
}

func (h *randomHistory) finishStep() {
	i := h.random.IntN(len(h.running))
	step := h.running[i]
	h.running = slices.Delete(h.running, i, i+1)
	h.wantListing("a running step", step.draft.Dir(), step.files)
	h.wantOwnLinks("a running step", step.draft.Dir())
	if h.random.IntN(10) == 0 {
		h.must(step.draft.Discard())
		h.outcomes["stopped"]++
		return
	}
	h.must(step.draft.Commit())
	outcome := h.model.commit(step.start, step.files)
	h.outcomes[outcome]++
	isKept := slices.Contains([]string{"unchanged", "first", "merged"}, outcome)
	if conflict := step.draft.Conflict(); isKept != (conflict == "") {
		h.Fatalf("%s: the outcome is %q, but the conflict %q", h.name, outcome, conflict)
	}
}

// listWithoutOwner is List without the owner of the top directory, which is no part of a cache.
func listWithoutOwner(s *suite, dir string) Listing {
	files := List(s, dir)
	files[""], _, _ = strings.Cut(files[""], " ")
	return files
}

// wantOwnLinks checks that a step sees no hard links, in those histories whose steps make none.
func (h *randomHistory) wantOwnLinks(who, dir string) {
	h.Helper()
	if !h.makesLinks {
		h.wantSingleLinks(h.name+": "+who, dir)
	}
}

func (h *randomHistory) wantListing(who, dir string, want Listing) {
	h.Helper()
	if difference := listWithoutOwner(h.suite, dir).DescribeDifference(want); difference != "" {
		h.Fatalf("%s, version %d: for %s,\n%s", h.name, len(h.model.versions)-1, who, difference)
	}
}
