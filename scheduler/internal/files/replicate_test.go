package files

import (
	"errors"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
)

// A worker waits without a limit after Busy, so a cluster that has a majority must not answer Busy because of its disks.
func TestTooFewCopiesIsBusyOnlyWithoutAMajority(t *testing.T) {
	t.Parallel()
	type failures = map[raftnode.NodeID]error
	full, broken, away := refusal(reason.Full, "is full"), refusal(reason.StoreBroken, "is broken"), errors.New("is away")
	three := copyRule{counted: []raftnode.NodeID{"a", "b", "c"}, needed: 2}
	five := copyRule{counted: []raftnode.NodeID{"a", "b", "c", "d", "e"}, needed: 3}
	for name, c := range map[string]struct {
		rule       copyRule
		failures   failures
		want, says string
	}{
		"one away, one full":            {three, failures{"b": away, "c": full}, reason.StoreBroken, "is away; is full: ask an operator to start"},
		"one away, one broken":          {three, failures{"b": away, "c": broken}, reason.StoreBroken, "is away; is broken"},
		"two of five away, one full":    {five, failures{"c": away, "d": away, "e": full}, reason.StoreBroken, "start the missing nodes"},
		"two full":                      {three, failures{"b": full, "c": full}, reason.Full, "make room"},
		"one full, one broken":          {three, failures{"b": full, "c": broken}, reason.StoreBroken, "repair the disks"},
		"two away":                      {three, failures{"b": away, "c": away}, reason.Busy, "try again"},
		"two away, one full":            {three, failures{"a": full, "b": away, "c": away}, reason.Busy, "try again"},
		"a full standby does not count": {three, failures{"b": away, "c": full, "standby": full}, reason.StoreBroken, "is away; is full:"},
	} {
		err := tooFewCopies(unknownPiece("p"), c.rule, c.failures)
		if !hasReason(err, c.want) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %#v, want %s and %q", name, err, c.want, c.says)
		}
	}
}
