package health

import (
	"fmt"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
)

// logBudgetRemarks warns of a node that will remove build logs earlier than another.
func logBudgetRemarks(n *pb.StatusOfNode, nodes []*pb.StatusOfNode) []string {
	budgetOf := func(n *pb.StatusOfNode) int64 { return n.Status.GetStorage().GetLogBudgetBytes() }
	largest := n
	for _, other := range nodes {
		if budgetOf(other) > budgetOf(largest) {
			largest = other
		}
	}
	if largest == n || budgetOf(n) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("its --log-budget is smaller than that of %s (%s instead of %s), so older logs may be left with one copy: "+
		"give all nodes the same budget", NodeName(largest), bytesize.Rounded(budgetOf(n)), bytesize.Rounded(budgetOf(largest)))}
}
