package transport

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// FuzzPreamble reads arbitrary first bytes of a connection. A preamble survives a round trip, and the bytes
// after it are left for Raft.
func FuzzPreamble(f *testing.F) {
	for _, p := range []preamble{
		{For: ForRaft, Cluster: "c1", ID: "n1", Name: "weir-1", To: "n2", Timings: &Timings{}},
		{For: ForProbe}, {For: ForClaim, Name: strings.Repeat("n", 300)},
	} {
		var b bytes.Buffer
		if err := writeFrame(&b, p); err != nil {
			f.Fatal(err)
		}
		f.Add(b.Bytes())
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		r := bytes.NewReader(sent)
		var p, again preamble
		if readFrame(r, &p) != nil {
			return
		}
		if size := 2 + int(sent[0])<<8 + int(sent[1]); len(sent)-r.Len() != size {
			t.Errorf("%d bytes were read of a frame of %d", len(sent)-r.Len(), size)
		}
		var b bytes.Buffer
		if err := writeFrame(&b, p); err != nil {
			return // the encoded preamble became too long, and writeFrame correctly reports that
		}
		if err := readFrame(&b, &again); err != nil || !reflect.DeepEqual(p, again) || b.Len() > 0 {
			t.Errorf("%+v became %+v, %v", p, again, err)
		}
	})
}

// FuzzReply reads arbitrary replies to a preamble.
func FuzzReply(f *testing.F) {
	for _, r := range []preambleReply{{Cluster: "c1", ID: "n2"}, {Cluster: "c2", ID: "n2"}, {ID: "n2", Refused: "this node is still starting"}, {ID: "n3"}} {
		var b bytes.Buffer
		if err := writeFrame(&b, r); err != nil {
			f.Fatal(err)
		}
		f.Add(b.Bytes())
	}
	f.Fuzz(func(t *testing.T, answer []byte) {
		p := preamble{For: ForRaft, Cluster: "c1", ID: "n1", Name: "weir-1", To: "n2"}
		reply, err := exchangePreamble(&scriptedConn{answer: bytes.NewReader(answer)}, p, identity.Peer{ID: "n2"})
		if agreed := reply.ID == "n2" && reply.Refused == "" && (reply.Cluster == "" || reply.Cluster == "c1"); err == nil && !agreed {
			t.Errorf("%+v was taken for a yes", reply)
		}
	})
}

// scriptedConn is a connection whose peer has already sent its whole answer.
type scriptedConn struct {
	bytes.Buffer // collects what is written to the connection
	answer       *bytes.Reader
}

func (c *scriptedConn) Read(p []byte) (int, error) { return c.answer.Read(p) }

// A refusal may quote a long message of the caller, and must still fit into one frame.
func TestLongRefusalArrives(t *testing.T) {
	var b bytes.Buffer
	if err := writeFrame(&b, preambleReply{ID: "n2", Refused: refusalText(errors.New(strings.Repeat("\x01", 60_000)))}); err != nil {
		t.Fatal(err)
	}
	var r preambleReply
	if err := readFrame(&b, &r); err != nil || b.Len() > 0 {
		t.Errorf("%v, and %d bytes are left", err, b.Len())
	}
}
