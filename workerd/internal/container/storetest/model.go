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

	"github.com/weirbuild/weir/internal/obuilder/spec"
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
	draft container.Draft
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
}

func testCacheHistories(s *suite) {
	const events = 300
	outcomes := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*histories; seed++ {
		h := randomHistory{suite: s, name: fmt.Sprint("seed ", seed), random: rand.New(rand.NewPCG(seed, 0)), outcomes: outcomes}
		h.run(events)
	}
	s.Log(outcomes)
	if len(outcomes) < 6 {
		s.Errorf("the histories do not reach every part of the rule: %v", outcomes)
	}
}

func (h *randomHistory) run(events int) {
	empty := h.TempDir()
	h.must(os.Chmod(empty, 0o755))
	h.model.versions = []Listing{List(h, empty)}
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
	draft, err := h.store.Cache("s", h.name, spec.User{})
	h.must(err)
	h.wantListing("a new step", draft.Dir(), h.model.newest())
	editor := randomEditor{suite: h.suite, random: h.random, root: draft.Dir(), paths: slices.Sorted(maps.Keys(h.model.newest()))}
	editor.editTree()
	if len(h.model.versions) == 1 { // The model leaves out the owner of a cache that has never had a file.
		h.writeFile(filepath.Join(draft.Dir(), "first"), "")
	}
	h.running = append(h.running, modelStep{draft: draft, start: len(h.model.versions) - 1, files: List(h, draft.Dir())})
}

func (h *randomHistory) finishStep() {
	i := h.random.IntN(len(h.running))
	step := h.running[i]
	h.running = slices.Delete(h.running, i, i+1)
	h.wantListing("a running step", step.draft.Dir(), step.files)
	h.must(step.draft.Commit())
	h.outcomes[h.model.commit(step.start, step.files)]++
}

func (h *randomHistory) wantListing(who, dir string, want Listing) {
	h.Helper()
	if difference := List(h, dir).DescribeDifference(want); difference != "" {
		h.Fatalf("%s, version %d: for %s,\n%s", h.name, len(h.model.versions)-1, who, difference)
	}
}
