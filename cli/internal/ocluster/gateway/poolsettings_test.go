//go:build linux

package gateway_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func obuilderJobWithSecret(spec string) jobEncoder {
	return func(b capnp.Builder) {
		obuilderJob(spec)(b)
		secret := b.Structs(4, 1, 0, 2)[0]
		secret.SetText(0, "token")
		secret.SetText(1, "value")
	}
}

func timeLimitUpdate(limit time.Duration) *pb.UpdatePoolRequest {
	return &pb.UpdatePoolRequest{Name: "p", Config: &pb.PoolConfig{TimeLimitMs: limit.Milliseconds()}}
}

func TestPoolSettingsApplyToTheNextBuild(t *testing.T) {
	t.Parallel()
	w := startFixture(t, 1)
	c, admin := w.dialSubmitter(), w.cluster.Client(w.cluster.Admin).Admin()
	for _, limit := range []time.Duration{30 * time.Minute, 10 * time.Minute, 2 * time.Hour} {
		_, err := admin.UpdatePool(t.Context(), timeLimitUpdate(limit))
		w.must(err)
		if out := c.submit("p", obuilderJobWithSecret("ok built")).output(); out != "built" {
			t.Fatalf("with a limit of %v: %s", limit, out)
		}
		if task := testenv.Receive(t, w.tasks); task.TimeLimit != min(limit, w.gateway.TimeLimit) {
			t.Errorf("with a limit of %v, the build may take %v", limit, task.TimeLimit)
		}
	}
}

// The limit falls so often that some changes come between the gateway's read and its submit.
func TestPoolSettingsMayChangeDuringASubmit(t *testing.T) {
	t.Parallel()
	w := startFixture(t, 4)
	c, admin := w.dialSubmitter(), w.cluster.Client(w.cluster.Admin).Admin()
	var operator sync.WaitGroup
	defer operator.Wait()
	operator.Go(func() {
		for limit := time.Hour; limit > 20*time.Minute; limit -= time.Minute {
			if _, err := admin.UpdatePool(t.Context(), timeLimitUpdate(limit)); err != nil {
				t.Error(err)
			}
		}
	})
	var jobs []*submittedJob
	for i := range 20 {
		jobs = append(jobs, c.enqueue("p", obuilderJobWithSecret(fmt.Sprint("ok ", i))))
	}
	for i, s := range jobs {
		if out := s.output(); out != fmt.Sprint(i) {
			t.Errorf("build %d: %s", i, out)
		}
	}
}
