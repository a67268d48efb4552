//go:build linux

package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/network/netsim"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// measureDistance measures a cluster for each combination of timing profile and round-trip time
// between the nodes.
func (b *bench) measureDistance(ctx context.Context) error {
	for _, profile := range b.Profiles {
		for _, roundTrip := range b.RoundTrips {
			name := fmt.Sprintf("%s, %v", profile, roundTrip)
			if err := b.measureRoundTrip(ctx, name, profile, roundTrip); ctx.Err() != nil {
				return context.Cause(ctx)
			} else if err != nil { // a profile may not work at all with a long round trip
				b.printFigure(Figure{Name: name, Want: "a working cluster", Detail: err.Error()})
			}
		}
	}
	return nil
}

func (b *bench) measureRoundTrip(ctx context.Context, name, profile string, roundTrip time.Duration) (err error) {
	var proxies []*netsim.Proxy
	defer func() {
		for _, proxy := range proxies {
			proxy.Close()
		}
	}()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	r, err := b.startCluster(ctx, "distance", local.Config{Profile: profile, Proxy: func(to string) (string, error) {
		proxy, err := netsim.StartProxy(to, netsim.Path{RoundTrip: roundTrip})
		if err != nil {
			return "", err
		}
		proxies = append(proxies, proxy)
		return proxy.Address, nil
	}}, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	for _, measure := range []func(context.Context, *benchCluster, string) error{b.measureCommits, b.measureLeaderKills, b.measureFullLoad} {
		if err := r.waitReady(ctx); err != nil {
			return err
		}
		if err := measure(ctx, r, name); err != nil {
			return err
		}
	}
	return nil
}

// measureCommits measures the latency of submits, one at a time, from a client that reaches the
// leader without any added delay.
func (b *bench) measureCommits(ctx context.Context, r *benchCluster, name string) error {
	leader, err := r.Leader(ctx, r.admin)
	if err != nil {
		return err
	}
	near, err := r.submit.At([]string{leader.Listen}, r.submit.Pins())
	if err != nil {
		return err
	}
	cl, err := client.New(near, client.Options{RetryFor: time.Minute})
	if err != nil {
		return err
	}
	defer cl.Close()
	var took sample
	for range b.fullOrQuick(30, 10) {
		began := time.Now()
		if _, err := cl.Submit(ctx, trueJob()); err != nil {
			return err
		}
		took = append(took, time.Since(began))
	}
	b.printFigure(medianFigure(name+": commit", took))
	return nil
}

// spareConnsWait covers the heartbeats after which workers reopen the spare connections that a failover has cost.
const spareConnsWait = 11 * time.Second

// measureLeaderKills measures the time from the leader's death, and from its freezing, to the start of a new job.
func (b *bench) measureLeaderKills(ctx context.Context, r *benchCluster, name string) (err error) {
	started, workers, stop, err := r.startLocalWorkers(ctx, 2, func(*pb.Grant) bool { return false })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	cl, err := r.Client(r.submit, client.Options{RetryFor: time.Minute})
	if err != nil {
		return err
	}
	defer cl.Close()
	var kills, freezes sample
	for range b.fullOrQuick(5, 1) {
		took, err := r.killLeader(ctx, cl, started)
		if err != nil {
			return err
		}
		kills = append(kills, took)
		if err := r.waitReady(ctx); err != nil {
			return err
		}
	}
	b.printFigure(medianFigure(name+": failover", kills))
	for range b.fullOrQuick(5, 1) {
		if err := retry.Sleep(ctx, spareConnsWait); err != nil {
			return err
		}
		took, err := r.freezeLeader(ctx, cl, started)
		if err != nil {
			return err
		}
		freezes = append(freezes, took)
		if err := r.waitReady(ctx); err != nil {
			return err
		}
	}
	b.printFigure(medianFigure(name+": silent leader", freezes))
	return waitIdle(ctx, workers)
}

// measureFullLoad runs as many jobs as the cluster can, and counts the elections meanwhile.
func (b *bench) measureFullLoad(ctx context.Context, r *benchCluster, name string) error {
	workers, err := b.startChild(ctx, "sim-workers", "--connect", r.workerCap, "--pool", poolName,
		"--workers", fmt.Sprint(simWorkers), "--slots", fmt.Sprint(simSlots), "--log-bytes", "100")
	if err != nil {
		return err
	}
	defer workers.stop()
	if err := r.waitWorkers(ctx, simWorkers); err != nil {
		return err
	}
	length := cmp.Or(b.LoadDuration, time.Duration(b.fullOrQuick(10, 3))*time.Second)
	load, stop := context.WithTimeout(ctx, length)
	defer stop()
	term := r.highestTerm(ctx)
	jobs := 0
	for i := 0; load.Err() == nil; i++ {
		cl, err := r.newClient(ctx, fmt.Sprint("load", i)) // a single client would reach its limit of request keys
		if err != nil {
			return err
		}
		clients := newSimClient(ClientsConfig{Pool: poolName, Jobs: 500_000, InFlight: 1024})
		if err := clients.run(load, cl); err != nil && retry.Sleep(load, time.Second) == nil {
			b.printNote("the load starts again: %v", err)
		}
		cl.Close()
		jobs += len(clients.took)
	}
	rate := float64(jobs) / length.Seconds()
	b.printFigure(plainFigure(name+": lifecycles", rate, "/s", formatNumber(rate)+"/s", ""))
	b.printFigure(atMostNumber(name+": false elections", float64(r.highestTerm(ctx)-term), 0, "", fmt.Sprintf("in %v of full load", length)))
	return nil
}
