package files

import (
	"strconv"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// parseReports reads reports such as "a:100" for a default, "a=100" for --files-budget, and "a" for a node that does not tell.
func parseReports(text string) (reports []*pb.NodeBudget) {
	for word := range strings.FieldsSeq(text) {
		bytes, _ := strconv.ParseInt(strings.TrimLeft(word[1:], ":="), 10, 64)
		reports = append(reports, &pb.NodeBudget{NodeId: word[:1], Bytes: bytes, Explicit: strings.Contains(word, "=")})
	}
	return reports
}

func TestBudgetFallsOnlyForAnOperator(t *testing.T) {
	for name, c := range map[string]struct {
		history string
		want    int64
	}{
		"the largest at first":            {"a:100 b:10 c:10", 100},
		"unknown until all have told":     {"a b c:10", 0},
		"a small node is upgraded first":  {"a b c:10, a b:100 c:10, a:100 b c:10, a:100 b:100 c:10", 100},
		"the large nodes fail":            {"a:100 b:100 c:10, a b c:10", 100},
		"the large nodes leave":           {"a:100 b:10 c:10, b:10 c:10", 100},
		"small nodes join":                {"a:100, a:100 b=10 c:10, b=10 c:10", 100},
		"disks shrink":                    {"a:100 b:100, a:50 b:50", 100},
		"one large disk joins":            {"a:10 b:10 c:10, a:10 b:10 c:10 d:100", 10},
		"most disks have grown":           {"a:10 b:10 c:10, a:100 b:100 c:10", 100},
		"raised on one node":              {"a:10 b:10 c:10, a=50 b:10 c:10", 50},
		"lowered on some nodes":           {"a:100 b:100 c:100, a=5 b=5 c:100", 100},
		"lowered while a node is down":    {"a:100 b:100 c:100, a=5 b=5 c", 100},
		"lowered on all nodes":            {"a:100 b:100 c:10, a=5 b:100 c:10, a=5 b=6 c:10, a=5 b=6 c=7", 7},
		"set back to the default":         {"a=100 b=100, a:10 b=100, a:10 b:10", 10},
		"raised on a small node":          {"a:100 b:10 c:10, b:10 c:10, b=20 c:10", 100},
		"all replaced, with one setting":  {"a:100, a:100 b=5 c=5, b=5 c=5", 5},
		"a newcomer has not told its own": {"a:100 b=5, b=5 c", 100},
	} {
		var budget *pb.FilesBudget
		for reports := range strings.SplitSeq(c.history, ",") {
			budget = chooseBudget(budget, parseReports(reports))
		}
		if budget.GetBytes() != c.want {
			t.Errorf("%s: the budget is %d, want %d", name, budget.GetBytes(), c.want)
		}
	}
}

func TestBudgetWarningNamesTheClientThatStoresMost(t *testing.T) {
	n := startNode(t, nil)
	n.Budget = 1000
	unevictableBytes := func() int64 {
		_, found := n.findGaps(t.Context())
		n.noteShortfall(found)
		return found.unevictable.Bytes
	}
	n.storeSource(strings.Repeat("a", 700)) // its job is yet to be submitted
	if bytes := unevictableBytes(); bytes != 700 || n.hasWarning("cannot be evicted") {
		t.Errorf("with %d bytes, the warnings are %q", bytes, n.Warnings())
	}
	n.storeSource(strings.Repeat("b", 150))
	if bytes := unevictableBytes(); bytes != 850 || !n.hasWarning("client ci stores most") {
		t.Errorf("with %d bytes, the warnings are %q", bytes, n.Warnings())
	}
}
