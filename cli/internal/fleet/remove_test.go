package fleet

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/setup"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestRemoveTriesTheNodesUserWhereThePlanHasNoLogin(t *testing.T) {
	plan, err := setup.NewPlan([]string{"n1", "n2", "n3"}, "linux", "wan")
	testenv.Must(t, err)
	plan.Logins = map[string]string{"n1": "admin@n1", "n2": "n2@gate", "n3": "n3@gate"}
	hosts := plan.ListHosts(nil, []*pb.Worker{{Pool: "linux", Name: "w1"}})
	for name, want := range map[string]string{
		"n1": "admin@n1", "n3@gate": "n3@gate", "w1": "admin@w1 w1", "ada@w1": "ada@w1 admin@w1 w1", "removed": "admin@removed removed",
	} {
		named, err := findNamedHost(hosts, name)
		if got := strings.Join(listLoginsToTry(plan, named, name), " "); got != want || err != nil {
			t.Errorf("for %s it tries %q, want %q: %v", name, got, want, err)
		}
	}
}
