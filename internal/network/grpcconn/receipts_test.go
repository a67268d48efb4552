package grpcconn

import (
	"bytes"
	"math/rand/v2"
	"net"
	"os/exec"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// busyPeer always has a byte to read, and keeps what is written.
type busyPeer struct {
	net.Conn
	written []byte
}

func (*busyPeer) Read([]byte) (int, error) { return 1, nil }

func (p *busyPeer) Write(data []byte) (int, error) {
	p.written = append(p.written, data...)
	return len(data), nil
}

func makeFrame(kind, flags byte, size int) []byte {
	return append([]byte{byte(size >> 16), byte(size >> 8), byte(size), kind, flags, 0, 0, 0, 1}, make([]byte, size)...)
}

func TestReceiptsStandOnlyBetweenFrames(t *testing.T) {
	// A receipt may be sent after each of these units, but never inside one.
	units := [][]byte{
		slices.Concat(make([]byte, prefaceBytes), makeFrame(4, 0, 6)),
		makeFrame(0, 0, 0),
		slices.Concat(makeFrame(typeHeaders, 0, 5), makeFrame(typeContinuation, 0, 0), makeFrame(typeContinuation, flagEndHeaders, 3)),
		makeFrame(0, 0, 300),
		makeFrame(typeHeaders, flagEndHeaders, 2),
	}
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			random, peer := rand.New(rand.NewPCG(seed, 0)), &busyPeer{}
			c := ClientWithReceipts(peer)
			var want []byte
			for _, unit := range units {
				for rest := unit; len(rest) > 0; {
					n := min(len(rest), 1+random.IntN(12))
					_, _ = c.Write(rest[:n])
					rest = rest[n:]
					for range 2 {
						_, _ = c.Read(nil)
						time.Sleep(receiptInterval)
					}
				}
				want = slices.Concat(want, unit, receipt)
			}
			synctest.Wait() // for the goroutine of the last receipt
			if !bytes.Equal(peer.written, want) {
				t.Errorf("seed %d: wrote\n%v, want\n%v", seed, peer.written, want)
			}
		})
	}
}

// Node.js's HTTP/2 client must accept receipts. It is stricter than Go's, and the gRPC library of
// Node.js is built on it.
func TestNodeTakesReceipts(t *testing.T) {
	if _, err := exec.LookPath("node"); err != nil {
		testenv.Missing(t, "this test needs node: apt-get install nodejs")
	}
	const typeSettings, typeGoAway = 4, 7
	const script = `
		const line = new (require("stream").Duplex)({read() {}, write(data, encoding, done) { done() }})
		require("http2").connect("http://weir", {createConnection: () => line}).on("goaway", () => console.log("read all"))
		process.stdin.on("data", data => line.push(data))`
	settings := []byte{0, 0, 0, typeSettings, 0, 0, 0, 0, 0}
	goAway := append([]byte{0, 0, 8, typeGoAway, 0, 0, 0, 0, 0}, make([]byte, 8)...)
	node := exec.CommandContext(t.Context(), "node", "-e", script)
	node.Stdin = bytes.NewReader(slices.Concat(settings, receipt, receipt, goAway))
	if out, err := node.CombinedOutput(); err != nil || string(out) != "read all\n" {
		t.Errorf("%v: %s", err, out)
	}
}
