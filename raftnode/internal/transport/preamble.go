package transport

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// After the TLS handshake of a raft/1 connection the dialer says who it is, which node
// it expects and what it wants. The other side agrees or says why not. Both messages
// are JSON, after a length of two bytes.

// Purpose says why a raft/1 connection is opened.
type Purpose string

// The purposes.
const (
	ForRaft  Purpose = "raft"  // Raft's own messages follow
	ForProbe Purpose = "probe" // the other side answers once it has completed a disk write
	ForClaim Purpose = "claim" // asks a node without data to join a new cluster
)

// Timings are the timeouts that a node runs with. Old releases send none.
type Timings struct {
	Profile     string `json:"profile"`
	HeartbeatMS int64  `json:"heartbeat_ms"`
	ElectionMS  int64  `json:"election_ms"`
	LeaseMS     int64  `json:"lease_ms"`
}

type preamble struct {
	For     Purpose            `json:"for"`
	Cluster identity.ClusterID `json:"cluster"`
	ID      identity.NodeID    `json:"id"`
	Name    string             `json:"name"`
	To      identity.NodeID    `json:"to"`
	Timings *Timings           `json:"timings,omitempty"`

	// Releases up to 0.7.0 ignore these two; see reach.go.
	Padding string          `json:"padding,omitempty"` // makes this a probe
	Call    identity.NodeID `json:"call,omitempty"`    // with ForProbe: also make a probe of this member
}

type preambleReply struct {
	Cluster identity.ClusterID `json:"cluster"`
	ID      identity.NodeID    `json:"id"`
	Refused string             `json:"refused,omitempty"`
	Timings *Timings           `json:"timings,omitempty"`
	Log     LogProgress        `json:"log,omitzero"` // only for a probe
}

// maxRefusal is how many bytes of a refusal's text are sent. The text may quote the caller, and
// JSON escaping may turn one byte into six. With this limit, the reply still fits into its frame.
const maxRefusal = 4 << 10

func refusalText(err error) string {
	text := err.Error()
	return text[:min(len(text), maxRefusal)]
}

// refusalLogLevel is the level at which a refusal is logged. Probes are refused for as long as a disk
// stalls, which is logged separately.
func (p preamble) refusalLogLevel() hclog.Level {
	if p.For == ForProbe {
		return hclog.Debug
	}
	return hclog.Warn
}

func writeFrame(w io.Writer, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(body) > math.MaxUint16 {
		return fmt.Errorf("the message has %d bytes, at most %d fit", len(body), math.MaxUint16)
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(body))), body...))
	return err
}

func readFrame(r io.Reader, v any) error {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return err
	}
	body := make([]byte, binary.BigEndian.Uint16(size[:]))
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	return json.Unmarshal(body, v)
}

// exchangePreamble sends the preamble and returns the reply once the other side has agreed.
func exchangePreamble(conn io.ReadWriter, p preamble, to identity.Peer) (reply preambleReply, err error) {
	if err := writeFrame(conn, p); err != nil {
		return reply, fmt.Errorf("greet %s: %w", to, err)
	}
	if err := readFrame(conn, &reply); err != nil {
		return reply, fmt.Errorf("greet %s: %w", to, err)
	}
	switch {
	case reply.Cluster != "" && p.Cluster != reply.Cluster && p.For != ForClaim:
		return reply, fmt.Errorf("%s: %w: it belongs to cluster %s, this node to %s", to, identity.ErrWrongCluster, reply.Cluster, p.Cluster)
	case reply.ID != p.To:
		return reply, fmt.Errorf("%s now has node id %s, not %s: its data directory was replaced", to, reply.ID, p.To)
	case reply.Refused != "":
		return reply, fmt.Errorf("%s refused: %s", to, reply.Refused)
	}
	return reply, nil
}
