//go:build linux

package buildlog

import (
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
)

// A text log is compressed once, on the worker, and reaches every reader in a fifth of its size. An
// incompressible log is sent plain. Readers that do not accept packed data get the same bytes.
func TestPackedOnce(t *testing.T) {
	t.Parallel()
	noise := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{1}).Read(noise)
	for name, c := range map[string]struct {
		text  string
		share int // a reader receives at most 1/share of the log's size
	}{"text": {strings.Repeat("ok  github.com/example/package 0.1s\n--- PASS: TestReader (0.25s)\n", 8000), 5}, "noise": {string(noise), 1}} {
		t.Run(name, func(t *testing.T) {
			c2, w := startCluster(t, "n1", "n2", "n3")
			l, id := w.beginLog()
			writeLog(t, l, c.text)
			endLog(t, l)
			c2.awaitCompleteLog(id)
			for _, n := range c2.runningNodes() {
				n.readComplete(fsm.JobID(id.Job), 1, c.text)
				for _, packs := range []bool{false, true} {
					req, got, wire := readRequest(id), "", 0
					req.Packed = packs
					err := n.Read(t.Context(), req, func(d *pb.LogData) error {
						wire += len(d.Data) + len(d.Packed)
						piece, err := unpackedData(d)
						got += string(piece)
						return err
					})
					if err != nil || got != c.text {
						t.Errorf("%s, packed %v: %d bytes of %d, %v", n.id, packs, len(got), len(c.text), err)
					}
					if (packs && wire > len(c.text)/c.share) || (!packs && wire != len(c.text)) {
						t.Errorf("%s, packed %v: %d bytes on the wire for %d", n.id, packs, wire, len(c.text))
					}
				}
			}
		})
	}
}

// If a worker's packed pieces are damaged or claim too large a size, the leader refuses that log
// but keeps the stream open.
func TestBadPackedPieces(t *testing.T) {
	t.Parallel()
	for name, packed := range map[string][]byte{
		//lint:ignore SA1019 S2 is the format of packed logs
		"damaged": []byte("\x80\x20damaged"), "too long": s2.Encode(nil, make([]byte, logpack.MaxBytes+1)),
	} {
		t.Run(name, func(t *testing.T) {
			c, w := startCluster(t, "n1", "n2", "n3")
			id := c.startJob()
			s := c.openLogStream(&pb.LogHello{Pool: "p", Name: "w", InstanceKey: []byte(instanceKey)})
			offerLog(t, s, &pb.LogOffer{Lease: id.Lease, Job: id.Job, Attempt: id.Attempt})
			all := &pb.LogChunk{Lease: id.Lease, Packed: packed, End: &pb.LogEnd{Bytes: 4096, Sha256: make([]byte, sha256.Size)}}
			for again := true; again; {
				testenv.Must(t, s.Send(&pb.LogUp{Chunks: []*pb.LogChunk{all}}))
				down, err := s.Recv()
				testenv.Must(t, err)
				// The leader asks for a resend once before it refuses.
				again = slices.ContainsFunc(down.Acks, func(a *pb.LogAck) bool { return a.Resend })
				refused := slices.ContainsFunc(down.Acks, func(a *pb.LogAck) bool { return a.Refused && strings.Contains(a.Why, "packed piece") })
				if !refused && !again {
					t.Errorf("answered %v", down.Acks)
				}
			}
			c.shipCompleteLogs(w, 1, 100)
		})
	}
}

// The cache of recent pieces is bounded, and pieces are looked up by their offset.
func TestRecentPieces(t *testing.T) {
	t.Parallel()
	term, f := new(term), new(flow)
	piece := func(from, length int) delivery {
		return delivery{LogChunk: &pb.LogChunk{Offset: int64(from), Packed: make([]byte, length/4)}, size: int64(length)}
	}
	for i := range 100 {
		term.cacheChunk(f, piece(i*logpack.MaxBytes, logpack.MaxBytes))
		f.end = int64((i + 1) * logpack.MaxBytes)
	}
	if f.recent.held > recentPacked || term.recent != f.recent.held || len(f.recent.packed) < 10 {
		t.Fatalf("%d bytes in %d pieces are kept, the term counts %d", f.recent.held, len(f.recent.packed), term.recent)
	}
	first := f.recent.packed[0].from
	for _, c := range []struct {
		offset, n int64
		packed    bool
	}{{0, pieceBytes, false}, {first - 100, 100, false}, {first, logpack.MaxBytes, true}, {first + 1, logpack.MaxBytes - 1, false}, {f.end, 0, false}} {
		if n, packed, data := f.cutAt(c.offset, pieceBytes); n != c.n || (packed != nil) != c.packed || data != nil {
			t.Errorf("at %d: %d bytes, packed %v; want %d, %v", c.offset, n, packed != nil, c.n, c.packed)
		}
	}
	term.cacheChunk(f, piece(int(first), 1000)) // simulate a resend
	if len(f.recent.packed) != 1 {
		t.Errorf("%d pieces are left after a piece was sent again", len(f.recent.packed))
	}
	term.forgetRecent(f)
	if term.recent != 0 {
		t.Errorf("%d bytes are counted with no log left", term.recent)
	}
}
