//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// transferCase describes a directory that is uploaded as a job's source and then downloaded as the
// job's artifacts.
type transferCase struct {
	files     int
	fileBytes int64
	isTimed   bool // if false, only memory use is reported
}

func (t transferCase) String() string {
	if t.files > 1 {
		return fmt.Sprintf("%d small files", t.files)
	}
	return bytesize.Rounded(t.fileBytes)
}

// transferCases returns two timed cases: one large file, and many small files of 2000 bytes. Two more files, a
// smaller and a larger one, show whether memory use depends on the size.
//
// A quick run uses smaller inputs than a full run. A smoke run only shows that the benchmark works: it uses a
// tenth of the quick inputs, and only the timed cases.
func (b *bench) transferCases() []transferCase {
	large := func(full, quick int) int64 { return int64(b.fullOrQuick(full, quick)) << 20 }
	cases := []transferCase{{1, large(1024, 100), true}, {b.fullOrQuick(50_000, 2000), 2000, true}}
	if b.Smoke {
		return cases
	}
	return append(cases, transferCase{1, large(200, 20), false}, transferCase{1, large(2048, 200), false})
}

// transferResults are the results of all rounds of a case.
// plainUp and plainDown are the baseline: the same transfer without weir, by tar and zstd over TLS. In its
// upload, one receiver for each of the three nodes hashes its copy and syncs it to disk.
type transferResults struct {
	up, down, plainUp, plainDown sample
	clientMB, workerMB, nodeMB   float64 // peak memory above that of the idle process
	submits                      sample  // how long other jobs took to submit during the transfers
	elections                    int
}

// measureTransfers measures uploads and downloads against three targets. A transfer may take twice as long as
// its baseline. No process may need more than 200 MB above its idle memory. The nodes may hold no election.
func (b *bench) measureTransfers(ctx context.Context) error {
	var submits sample
	elections := 0
	for _, t := range b.transferCases() {
		r, err := b.measureTransferCase(ctx, t)
		if err != nil {
			return fmt.Errorf("transfer %v: %w", t, err)
		}
		if t.isTimed {
			b.printFullSizeFigure(atMostOf(fmt.Sprint(t, " up"), r.up.quantile(0.5), r.plainUp.quantile(0.5),
				2, "the limit is tar and zstd through TLS, hashed and synced in three copies"))
			b.printFullSizeFigure(atMostOf(fmt.Sprint(t, " down"), r.down.quantile(0.5), r.plainDown.quantile(0.5), 2, ""))
		}
		b.printFigure(atMostNumber(fmt.Sprint(t, ", more memory"), max(r.clientMB, r.workerMB, r.nodeMB), 200, " MB",
			fmt.Sprintf("above idle: client %.0f MB, worker %.0f MB, node %.0f MB", r.clientMB, r.workerMB, r.nodeMB)))
		submits = append(submits, r.submits...)
		elections += r.elections
	}
	b.printFigure(atMostNumber("elections during the transfers", float64(elections), 0, "", ""))
	b.printFigure(medianFigure("a submit meanwhile", submits))
	return nil
}

func (b *bench) measureTransferCase(ctx context.Context, t transferCase) (_ *transferResults, err error) {
	source, err := b.makeDir("source")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(source)) }()
	if err := t.generateFiles(source); err != nil {
		return nil, err
	}
	r := &transferResults{}
	rounds := 1
	if t.isTimed {
		rounds = b.fullOrQuick(3, 1)
	}
	for range rounds {
		if err := b.measureTransferRound(ctx, t, source, r); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// generateFiles writes files that compress to about a half, a hundred in each directory.
func (t transferCase) generateFiles(dir string) error {
	content := halfRandom{rand.NewChaCha8([32]byte{})}
	for i := range t.files {
		path := filepath.Join(dir, "data", strconv.Itoa(i/100), strconv.Itoa(i))
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		f, err := os.Create(path)
		if err != nil {
			return err
		}
		_, err = io.CopyN(f, content, t.fileBytes)
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// halfRandom is an endless stream in which each block of random bytes appears twice, so that it
// compresses to about half.
type halfRandom struct{ random io.Reader }

func (h halfRandom) Read(data []byte) (int, error) {
	const run = 128
	n, err := h.random.Read(data)
	for i := run; i < n; i += 2 * run {
		copy(data[i:n], data[i-run:i])
	}
	return n, err
}

// measureTransferRound measures one upload and download. Each round starts a new cluster, because a
// cluster does not receive files that it already has. The cluster's data is removed right after the
// round, because it is many times as large as the source.
func (b *bench) measureTransferRound(ctx context.Context, t transferCase, source string, r *transferResults) (err error) {
	c, err := b.startFilesCluster(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close(), os.RemoveAll(c.Dir)) }()
	flush := syscall.Sync // so that no measurement pays for the writes of an earlier one
	if b.Smoke {
		flush = func() {}
	}
	if t.isTimed {
		up, down, err := c.timePlainTransfer(ctx, source, flush)
		if err != nil {
			return err
		}
		r.plainUp = append(r.plainUp, up)
		r.plainDown = append(r.plainDown, down)
	}
	idleClient, err := c.runClient(ctx, "submit", "--pool", poolName, "--", "sleep", "0.2")
	if err != nil {
		return err
	}
	idle, err := c.readMemory(residentMB)
	if err != nil {
		return err
	}
	term := c.highestTerm(ctx)
	stopSubmitting, err := c.startSubmitting(ctx, &r.submits)
	if err != nil {
		return err
	}
	up, down, err := c.transferFiles(ctx, source, flush)
	if err = errors.Join(err, stopSubmitting()); err != nil {
		return err
	}
	peak, err := c.readMemory(peakResidentMB)
	if err != nil {
		return err
	}
	r.up = append(r.up, up.took)
	r.down = append(r.down, down.took)
	r.elections = r.elections + c.highestTerm(ctx) - term
	r.clientMB = max(r.clientMB, up.peakMB-idleClient.peakMB, down.peakMB-idleClient.peakMB)
	r.workerMB = max(r.workerMB, peak[0]-idle[0]) // index 0 is the worker, and the nodes follow
	for i := 1; i < len(peak); i++ {
		r.nodeMB = max(r.nodeMB, peak[i]-idle[i])
	}
	return nil
}

// transferFiles uploads a directory, has the worker return it as artifacts, and downloads these.
func (c *filesCluster) transferFiles(ctx context.Context, source string, flush func()) (up, down clientRun, err error) {
	flush()
	if up, err = c.runClient(ctx, "submit", "--pool", poolName, "--detach", "--upload", source, "--artifact", "data", "--", "true"); err != nil {
		return up, down, err
	}
	job := strings.TrimSpace(up.output)
	if _, err := c.runClient(ctx, "job", "wait", job); err != nil {
		return up, down, err
	}
	if err := c.waitWorkerIdle(ctx); err != nil {
		return up, down, err
	}
	flush()
	down, err = c.runClient(ctx, "job", "download", job, filepath.Join(c.Dir, "download"))
	return up, down, err
}

// startSubmitting submits ten jobs a second to a pool without workers, and adds their times to took.
func (c *filesCluster) startSubmitting(ctx context.Context, took *sample) (stop func() error, err error) {
	req := trueJob()
	req.Pool = "unserved"
	if _, err := c.admin.Admin().CreatePool(ctx, &pb.CreatePoolRequest{Name: req.Pool}); err != nil {
		return nil, err
	}
	running, cancel := context.WithCancel(ctx)
	var submitter sync.WaitGroup
	var failed error
	submitter.Go(func() {
		for failed == nil && retry.Sleep(running, 100*time.Millisecond) == nil {
			began := time.Now()
			_, failed = c.client.Submit(ctx, &pb.SubmitRequest{Pool: req.Pool, Spec: req.Spec})
			*took = append(*took, time.Since(began))
		}
	})
	return func() error {
		cancel()
		submitter.Wait()
		return failed
	}, nil
}

// clientRun is the result of running one weir command.
type clientRun struct {
	output string
	took   time.Duration
	peakMB float64
}

// runClient runs a weir command. It samples the command's peak memory while it runs, because the
// peak that the kernel reports at exit includes the memory of this parent process.
func (c *filesCluster) runClient(ctx context.Context, args ...string) (run clientRun, err error) {
	cmd := exec.CommandContext(ctx, c.Binary, args...)
	var out, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &stderr
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.Dir, "WEIR_CAPABILITY=" + c.submitCap}
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return run, err
	}
	sampling, stop := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for retry.Sleep(sampling, 20*time.Millisecond) == nil {
			peak, _ := peakResidentMB(cmd.Process.Pid) // 0 if the process has ended
			run.peakMB = max(run.peakMB, peak)
		}
	})
	err = cmd.Wait()
	took := time.Since(began)
	stop()
	sampler.Wait()
	run.output = out.String()
	run.took = took
	if err != nil {
		err = fmt.Errorf("weir %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return run, err
}

// readMemory returns the memory of the worker, and then that of each node.
func (c *filesCluster) readMemory(read func(pid int) (float64, error)) ([]float64, error) {
	mb, err := read(c.worker.Pid())
	all := []float64{mb}
	for _, n := range c.Nodes {
		mb, nodeErr := read(n.Process.Pid())
		all = append(all, mb)
		err = errors.Join(err, nodeErr)
	}
	return all, err
}
