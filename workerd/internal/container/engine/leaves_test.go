//go:build linux

package engine

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
)

type emptyStore struct{ container.Store }

func (emptyStore) List() ([]string, error) { return nil, nil }

// scanForOldestLeaf is what leaves.findOldest must equal.
func scanForOldestLeaf(x *index, before time.Time) (oldest *entry) {
	isBase := map[string]bool{}
	for _, e := range x.entries {
		for _, parent := range e.listParents() {
			isBase[parent] = true
		}
	}
	for id, e := range x.entries {
		if e.pins == 0 && !isBase[id] && e.used.Before(before) && (oldest == nil || e.used.Before(oldest.used)) {
			oldest = e
		}
	}
	return oldest
}

func TestLeavesFollowRandomChanges(t *testing.T) {
	x, err := openIndex(t.TempDir(), emptyStore{})
	testenv.Must(t, err)
	random := rand.New(rand.NewPCG(1, 0))
	for i := range int64(600) {
		now, ids := time.Unix(i, 0), append(slices.Sorted(maps.Keys(x.entries)), "")
		picked := ids[random.IntN(len(ids))]
		before := time.Unix(random.Int64N(2*i+1), 0)
		oldest := x.leaves.findOldest(before)
		if want := scanForOldestLeaf(x, before); oldest != want {
			t.Fatalf("change %d: the oldest leaf is %+v, want %+v", i, oldest, want)
		}
		switch choice := random.IntN(4); {
		case choice == 0 || picked == "":
			shared := ""
			if other := ids[random.IntN(len(ids))]; other != picked && random.IntN(3) == 0 {
				shared = other
			}
			e := &entry{id: fmt.Sprint(i), used: now, result: result{Parents: joinParents(picked, shared)}}
			testenv.Must(t, x.writeResult(e.id, e.result))
			x.addEntry(e)
		case choice == 1:
			testenv.Must(t, x.markUsed(picked, now))
		case choice == 2:
			x.entries[picked].pins = random.IntN(3) / 2
		case oldest != nil:
			testenv.Must(t, x.removeResult(oldest.id))
		}
	}
}

func TestComputeIDWithEncodedEqualsComputeID(t *testing.T) {
	type input struct {
		Base  string
		Items []string
	}
	if got, want := ComputeIDWithEncoded("copy", input{Base: "null"}, []byte(`["a"]`)), ComputeID("copy", input{"null", []string{"a"}}); got != want {
		t.Errorf("the id is %s, want %s", got, want)
	}
}
