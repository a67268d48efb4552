package state

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func newMachine(log hclog.Logger) *machine {
	return &machine{log: log, clock: &clock{}, mono: func() time.Duration { return 0 }, subs: &subscriptions{}, history: newHistory(), state: fsm.New()}
}

// A command from a later release stops the node before anything has changed, and the operator is told
// what to do.
func TestUnknownCommandsStopTheNode(t *testing.T) {
	encode := func(c *pb.Command) []byte {
		data, err := proto.Marshal(c)
		testenv.Must(t, err)
		return data
	}
	tests := map[string][]byte{
		"no operation this program knows": encode(&pb.Command{IssuedAtMs: 1}),
		"a higher level":                  encode(&pb.Command{MinLevel: fsm.FeatureLevel + 1, Op: &pb.Command_Tick{Tick: &pb.Tick{}}}),
		"not a command":                   {0xff, 0xff, 0xff},
	}
	for name, data := range tests {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			m := newMachine(hclog.New(&hclog.LoggerOptions{Output: &log}))
			var told error
			m.unreadable = func(err error) { told = err }
			before := m.state.Hash()
			defer func() {
				if r := recover(); r == nil {
					t.Error("the command was applied")
				}
				if m.state.Hash() != before {
					t.Error("the state has changed")
				}
				if told == nil || !strings.Contains(told.Error(), "entry 7 of the log: ") || !strings.Contains(told.Error(), "upgrade this node") {
					t.Errorf("the node was told %v", told)
				}
				if !strings.Contains(log.String(), "upgrade this node") || !strings.Contains(log.String(), "index=7") {
					t.Errorf("the log says: %s", log.String())
				}
			}()
			m.Apply(7, [][]byte{data})
		})
	}
}

// Only a node that is too old should stay down. A panic from a bug must crash the node normally, so
// that it is restarted.
func TestPanicFromBugDoesNotAskForUpgrade(t *testing.T) {
	m := newMachine(hclog.NewNullLogger())
	m.unreadable = func(err error) { t.Errorf("the node was told %v", err) }
	defer func() {
		if recover() == nil {
			t.Error("the node goes on")
		}
	}()
	defer m.annotatePanic(7)
	panic("fsm: hash: a record cannot be encoded")
}
