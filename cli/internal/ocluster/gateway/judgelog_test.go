package gateway

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/spool"
)

func TestJudgeLogTrustsTheRecordBeforeTheText(t *testing.T) {
	for name, c := range map[string]struct {
		end        *pb.LogData
		tail, want string
	}{
		"whole":                 {&pb.LogData{Complete: true, Loss: pb.LogLoss_LOG_LOSS_NONE}, "ok\n", ""},
		"quotes a notice":       {&pb.LogData{Complete: true, Loss: pb.LogLoss_LOG_LOSS_NONE}, spool.DamageNotice, ""},
		"loss without notice":   {&pb.LogData{Complete: true, Loss: pb.LogLoss_LOG_LOSS_FULL_DISK}, "ok\n", "disk is full"},
		"loss of a new kind":    {&pb.LogData{Complete: true, Loss: 99}, "ok\n", "has lost a part"},
		"no record":             {&pb.LogData{Complete: true}, "ok\n", ""},
		"no record, but notice": {&pb.LogData{Complete: true}, spool.DamageNotice + "Job succeeded\n", "machine crashed"},
		"not sealed":            {&pb.LogData{IncompleteWhy: "w1 holds the rest"}, "ok\n", "w1 holds the rest"},
	} {
		err := judgeLog(c.end, []byte(c.tail))
		if (err == nil) != (c.want == "") || (err != nil && !(isIncomplete(err) && strings.Contains(err.Error(), c.want))) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
