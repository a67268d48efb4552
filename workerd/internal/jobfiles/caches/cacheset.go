package caches

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// listSets groups the job's caches into sets that are saved and restored together. Caches with
// build outputs form two sets, one inside the checkout and one outside, because a failed job keeps
// only the latter. Every other cache is a set of its own.
func (c *Caches) listSets() (sets [][]*openCache) {
	var inCheckout, elsewhere []*openCache
	for _, o := range c.open {
		switch {
		case o.copy.Contents.NewestOutput == 0:
			sets = append(sets, []*openCache{o})
		case o.inCheckout != "":
			inCheckout = append(inCheckout, o)
		default:
			elsewhere = append(elsewhere, o)
		}
	}
	return slices.DeleteFunc(append(sets, inCheckout, elsewhere), func(set []*openCache) bool { return len(set) == 0 })
}

// findMismatch returns two of the job's caches whose versions have never existed together, with x
// in set. It returns nil if there are none.
func (c *Caches) findMismatch(set []*openCache) (x, y *openCache) {
	for _, x := range set {
		for _, y := range c.open {
			seenByX, isKnown := x.copy.Siblings[y.usualName()]
			seenByY, isMutual := y.copy.Siblings[x.usualName()]
			switch {
			case !isKnown:
			case isMutual && seenByX != y.copy.Filled && seenByY != x.copy.Filled:
				return x, y
			case y.label == fromNowhere && y.copy.Key.Cleared < x.copy.Filled:
				return x, y // y was dropped, or is still on its way to the cluster
			}
		}
	}
	return nil, nil
}

// reconcileSets replaces copies that do not belong together: with the saved versions if those do, and
// otherwise with empty ones.
func (c *Caches) reconcileSets(ctx context.Context) error {
	for _, set := range c.listSets() {
		if x, _ := c.findMismatch(set); x == nil {
			continue
		}
		for _, o := range set {
			if o.saved != nil && o.label != fromCluster && c.acceptOffer(ctx, o, c.attempt.offerSaved(o.saved)) == nil {
				o.origin = strings.Replace(o.origin, "which is newer than this worker's", "to match the job's other caches", 1)
				if err := c.finishCopy(o); err != nil {
					return err
				}
			}
		}
		x, y := c.findMismatch(set)
		if x == nil {
			continue
		}
		for _, o := range set {
			// the saved set may soon be complete, if it is still being saved
			mayBeComplete := time.Since(time.UnixMilli(o.saved.GetCreatedMs())) < saveTimeout
			why := fmt.Sprintf("the versions of %s and %s are from different builds", x.text, y.text)
			if err := c.startEmpty(o, why, mayBeComplete); err != nil {
				return err
			}
			if err := c.finishCopy(o); err != nil {
				return err
			}
		}
	}
	return nil
}

// noteSiblings records, in each cache of the set that this job has filled, the current versions of
// the other caches in the set. It leaves out a cache that is too large to be saved, since the
// others could otherwise never be restored.
func (c *Caches) noteSiblings(set []*openCache) {
	for _, o := range set {
		if o.copy.Filled != c.attempt.grant.Proof.GetLease() {
			continue
		}
		o.copy.Siblings = map[string]uint64{}
		for _, other := range set {
			if other != o && c.attempt.checkLimits(other) == nil {
				o.copy.Siblings[other.usualName()] = other.copy.Filled
			}
		}
	}
}
