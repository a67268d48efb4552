package stopcheck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// groupByBucket returns the remaining members, in one group for each bucket that they use. It leaves
// out those that report no bucket.
func (f StopFacts) groupByBucket(lost memberSet) (groups [][]*pb.Member) {
	bucketOf := func(m *pb.Member) string { return f.Statuses[m.NodeId].GetStorage().GetBucketId() }
	for _, m := range f.selectMembers(func(m *pb.Member) bool { return !lost[m.NodeId] && bucketOf(m) != "" }) {
		if i := slices.IndexFunc(groups, func(g []*pb.Member) bool { return bucketOf(g[0]) == bucketOf(m) }); i >= 0 {
			groups[i] = append(groups[i], m)
		} else {
			groups = append(groups, []*pb.Member{m})
		}
	}
	return groups
}

// DescribeMixedBuckets says which members use different buckets for files, and what to do. It
// returns "" if none do.
func (f StopFacts) DescribeMixedBuckets() string {
	groups := f.groupByBucket(nil)
	if len(groups) < 2 {
		return ""
	}
	var users []string
	for _, g := range groups {
		users = append(users, listNames(g))
	}
	return fmt.Sprintf("The nodes use different buckets for files (one on %s), so transfers fail: "+
		"give all nodes the same --files-bucket and S3 server.",
		strings.Join(users, "; another on "))
}
