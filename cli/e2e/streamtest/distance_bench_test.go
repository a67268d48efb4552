//go:build linux && !quick

package streamtest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/network/netsim"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	largeFileBytes = 1 << 30
	longLogBytes   = 250_000_000
)

// BenchmarkDistance compares transfers with and without a round trip of 100 ms. That round trip lies
// between any two machines: the client, the worker and each node.
func BenchmarkDistance(b *testing.B) {
	inputs := weirtest.PublicDir(b)
	writeInput(b, inputs+"/source/data", writeHalfRandom)
	writeInput(b, inputs+"/log", writeTestLog)
	var times [2]map[string]time.Duration
	for i, roundTrip := range []time.Duration{0, 100 * time.Millisecond} {
		b.Run(roundTrip.String(), func(b *testing.B) {
			times[i] = startDistantWorld(b, roundTrip).timeTransfers(inputs)
			b.ReportMetric(0, "ns/op")
			for name, took := range times[i] {
				b.ReportMetric(took.Seconds(), "s/"+name)
			}
		})
	}
	for _, name := range slices.Sorted(maps.Keys(times[0])) {
		if near, far := times[0][name], times[1][name]; far > 2*near {
			b.Errorf("%s takes %v at a distance and %v without; the limit is twice that", name, far, near)
		}
	}
}

func startDistantWorld(b *testing.B, roundTrip time.Duration) *world {
	proxy := func(to string) (string, error) { return startProxy(b, to, netsim.Path{RoundTrip: roundTrip}), nil }
	return startWorldWithConfig(b, local.Config{Nodes: 3, Profile: "wan", Proxy: proxy}, 1, time.Minute)
}

// timeTransfers returns the time of a whole weir command for each kind of transfer.
func (w *world) timeTransfers(inputs string) map[string]time.Duration {
	times := map[string]time.Duration{}
	run := func(script string) (output string, took time.Duration) {
		syscall.Sync() // so that no transfer pays for the writes of an earlier one
		begun := time.Now()
		got := w.runScript("set -o pipefail; INPUTS=" + inputs + "; " + script)
		if got.Code != 0 {
			w.Fatalf("%s: %+v", script, got)
		}
		return got.Out, time.Since(begun)
	}
	var job, logBytes string
	job, times["upload"] = run("weir submit --detach --upload $INPUTS/source -- true")
	run("weir job wait " + job)

	_, times["artifact-up"] = run("weir submit --artifact data -- cp $INPUTS/source/data .")
	_, times["artifact-down"] = run(fmt.Sprintf("weir job download %d $SHARED", w.findLastJob().Id))

	const withCache = "weir submit --cache '~/kept' -- sh -c "
	run(withCache + `"cp $INPUTS/source/data ~/kept"`)
	w.WaitUntil("the cache to be saved", func() bool {
		list, _ := w.AdminClient.Files().ListCaches(w.Context(), &pb.ListCachesRequest{Pool: "p"})
		return len(list.GetCaches()) > 0
	})
	w.Must(w.workers["w1"].Stop())
	w.startWorker("w2", 1)
	_, times["cache"] = run(withCache + `'test -s ~/kept/data'`)

	logBytes, times["log"] = run("weir submit -- cat $INPUTS/log | wc -c")
	if n, err := strconv.Atoi(strings.TrimSpace(logBytes)); err != nil || n < longLogBytes {
		w.Errorf("the log has %s bytes, want at least %d", logBytes, longLogBytes)
	}
	return times
}

func writeInput(b *testing.B, file string, fill func(io.Writer)) {
	testenv.Must(b, os.MkdirAll(filepath.Dir(file), 0o755))
	f, err := os.Create(file)
	testenv.Must(b, err)
	buffered := bufio.NewWriter(f)
	fill(buffered)
	testenv.Must(b, errors.Join(buffered.Flush(), f.Close()))
}

// writeHalfRandom writes each block of random bytes twice, so that the file compresses to a half.
func writeHalfRandom(to io.Writer) {
	random, block := rand.NewChaCha8([32]byte{}), make([]byte, 128)
	for range largeFileBytes / (2 * len(block)) {
		_, _ = random.Read(block) // never fails
		_, _ = to.Write(block)    // Flush reports a failed write
		_, _ = to.Write(block)
	}
}

// writeTestLog writes the output of many tests, which compresses about as well as real build logs.
func writeTestLog(to io.Writer) {
	random := rand.New(rand.NewPCG(1, 2))
	for test, size := 0, 0; size < longLogBytes; test++ {
		n, err := fmt.Fprintf(to, "=== RUN   TestReader/case_%[1]d\n--- PASS: TestReader/case_%[1]d (0.%02ds)\n", test, random.IntN(100))
		if err != nil {
			return // Flush reports it
		}
		size += n
	}
}
