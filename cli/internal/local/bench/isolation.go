//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/isolation"
)

// Targets for what isolation may cost.
const (
	maxStartCost   = 100 * time.Millisecond
	maxCompileCost = 1.05
)

// isolationSide is one of the two workers that are compared.
type isolationSide struct {
	*gitCluster
	network string
}

// jobCost is what a job costs: the median time from submit to result, and the mean CPU time
// of the worker and its descendants.
type jobCost struct{ elapsed, processor time.Duration }

// measureIsolation compares containers that have all protections and a private network with containers
// that have neither.
func (b *bench) measureIsolation(ctx context.Context) (err error) {
	if err := checkPrerequisites("git", "runc", "go", "slirp4netns"); err != nil {
		return err
	}
	target := "net/http"
	sources := "src"
	if b.Smoke {
		target = "unicode/utf8"
		sources = "src/unicode"
	} else if b.Quick {
		target = "fmt"
	}
	handler, err := serveGoImage(ctx, sources)
	if err != nil {
		return fmt.Errorf("make an image of this machine's Go: %w", err)
	}
	registry := httptest.NewServer(handler)
	defer registry.Close()
	sides := [2]isolationSide{{network: "none"}, {network: "private"}}
	for i, flags := range [][]string{{"--allow-sandbox"}, {"--allow-sandbox", "--isolate"}} {
		c, failure := b.startGitCluster(ctx, "isolation", flags...)
		if failure != nil {
			return failure
		}
		defer func() { err = errors.Join(err, c.close()) }()
		sides[i].gitCluster = c
	}
	if err := checkProtections(ctx, sides[1].gitCluster); err != nil {
		return err
	}
	image := registry.Listener.Addr().String() + "/go"
	plain, isolated, err := compareSides(ctx, sides, b.fullOrQuick(40, 10), image, "/go/bin/gofmt")
	if err != nil {
		return err
	}
	printStart := func(name string, plain, isolated time.Duration) {
		b.printFigure(atMost(name, isolated-plain, maxStartCost,
			fmt.Sprintf("%s instead of %s", formatDuration(isolated), formatDuration(plain))))
	}
	printStart("a start, added time", plain.elapsed, isolated.elapsed)
	printStart("a start, added processor time", plain.processor, isolated.processor)
	if plain, isolated, err = compareSides(ctx, sides, b.fullOrQuick(5, 1), image, "/go/bin/go", "build", target); err != nil {
		return err
	}
	b.printFullSizeFigure(atMostOf("a compile, time", isolated.elapsed, plain.elapsed, maxCompileCost,
		"go build "+target+"; limit: not isolated"))
	b.printFullSizeFigure(atMostOf("a compile, processor time", isolated.processor, plain.processor, maxCompileCost, ""))
	return nil
}

// checkProtections fails unless the cluster's worker has all protections of containers.
func checkProtections(ctx context.Context, c *gitCluster) error {
	reply, err := c.admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: poolName})
	for _, w := range reply.GetWorkers() {
		for _, name := range []string{isolation.UserNamespace, isolation.Seccomp} {
			label := isolation.Protection{Name: name}.Label()
			if !slices.ContainsFunc(w.Labels, func(l *pb.Label) bool { return l.GetName() == label }) {
				return fmt.Errorf("%w the protection %s: see weir worker check", errMissingPrerequisite, name)
			}
		}
	}
	return err
}

// compareSides runs a command on the plain and the isolated worker alternately. The first job on
// each worker fetches the image and is not counted.
func compareSides(
	ctx context.Context,
	sides [2]isolationSide,
	runs int,
	image string,
	argv ...string,
) (plain, isolated jobCost, err error) {
	var elapsed [2]sample
	var processor [2]time.Duration
	for run := range 1 + runs {
		for turn := range 2 {
			i := (run + turn) % 2 // alternate which worker goes first
			command := argv
			if run == 0 {
				command = []string{"/go/bin/gofmt"}
			}
			cost, err := sides[i].runJob(ctx, image, command)
			if err != nil {
				return plain, isolated, err
			}
			if run > 0 {
				elapsed[i] = append(elapsed[i], cost.elapsed)
				processor[i] += cost.processor
			}
		}
	}
	return jobCost{
		elapsed[0].quantile(0.5),
		processor[0] / time.Duration(runs),
	}, jobCost{elapsed[1].quantile(0.5), processor[1] / time.Duration(runs)}, nil
}

func (s isolationSide) runJob(ctx context.Context, image string, argv []string) (jobCost, error) {
	before := treeCPUTime(s.worker.Pid())
	elapsed, err := s.timeJob(ctx,
		&pb.JobSpec{
			Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Image: image, Network: s.network, Command: &pb.CommandJob{Argv: argv}}},
		})
	if err == nil {
		err = s.waitWorkerIdle(ctx)
	}
	return jobCost{elapsed, treeCPUTime(s.worker.Pid()) - before}, err
}
