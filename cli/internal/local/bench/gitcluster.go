//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// gitServer serves the repositories in a directory on loopback, with git daemon.
type gitServer struct {
	dir      string
	listener *net.TCPListener
	stop     context.CancelFunc
	running  sync.WaitGroup
}

func (b *bench) startGitServer(ctx context.Context) (*gitServer, error) {
	dir, err := b.makeDir("repositories")
	if err != nil {
		return nil, err
	}
	s := &gitServer{dir: dir}
	if s.listener, err = net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}); err != nil {
		return nil, fmt.Errorf("start a git server: %w", err)
	}
	ctx, s.stop = context.WithCancel(ctx)
	s.running.Go(func() {
		for {
			conn, err := s.listener.AcceptTCP()
			if err != nil {
				return
			}
			s.running.Go(func() { s.serveConnection(ctx, conn) })
		}
	})
	return s, nil
}

// serveConnection runs git daemon on conn. It ignores errors, because the git client then fails and
// reports the reason.
func (s *gitServer) serveConnection(ctx context.Context, conn *net.TCPConn) {
	defer conn.Close()
	socket, err := conn.File()
	if err != nil {
		return
	}
	defer socket.Close()
	cmd := gitCommand(ctx, s.dir, "daemon", "--inetd", "--log-destination=none", "--export-all", "--base-path="+s.dir)
	cmd.Stdin, cmd.Stdout = socket, socket
	_ = cmd.Run()
}

func (s *gitServer) close() error {
	err := s.listener.Close()
	s.stop()
	s.running.Wait()
	return err
}

// gitCluster is a node, a real worker with one slot, a client and a git server.
type gitCluster struct {
	*benchCluster
	server *gitServer
	worker *local.Process
	client *client.Client
}

// startGitCluster starts a gitCluster. workerFlags are extra flags for the worker, such as the job
// kinds that it allows.
func (b *bench) startGitCluster(ctx context.Context, name string, workerFlags ...string) (*gitCluster, error) {
	return b.startGitClusterWithEnv(ctx, name, nil, workerFlags...)
}

// startGitClusterWithEnv is like startGitCluster, but also adds workerEnv to the worker's
// environment.
func (b *bench) startGitClusterWithEnv(
	ctx context.Context,
	name string,
	workerEnv []string,
	workerFlags ...string,
) (_ *gitCluster, err error) {
	cluster, err := b.startCluster(ctx, name, local.Config{Nodes: 1, Profile: "default"}, &pb.PoolConfig{})
	if err != nil {
		return nil, err
	}
	c := &gitCluster{benchCluster: cluster}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.close())
		}
	}()
	if c.server, err = b.startGitServer(ctx); err != nil {
		return nil, err
	}
	flags := append([]string{"--pool", poolName, "--slots", "1", "--log-level", "warn"}, workerFlags...)
	if os.Geteuid() == 0 {
		flags = append(flags, "--job-user", "nobody")
	}
	if c.worker, err = c.StartWorkerBy(append([]string{"env"}, workerEnv...), "w1", c.workerCap, flags...); err != nil {
		return nil, err
	}
	if c.client, err = c.Client(c.submit, client.Options{RetryFor: time.Minute}); err != nil {
		return nil, err
	}
	return c, c.waitWorkers(ctx, 1)
}

func (c *gitCluster) close() (err error) {
	if c.client != nil {
		c.client.Close()
	}
	err = c.benchCluster.close()
	if c.server != nil {
		err = errors.Join(err, c.server.close())
	}
	return err
}

// timeJob returns the time from a job's submit to its result. It first waits for the worker to finish
// deleting what the last job has left.
func (c *gitCluster) timeJob(ctx context.Context, spec *pb.JobSpec) (time.Duration, error) {
	if err := c.waitWorkerIdle(ctx); err != nil {
		return 0, err
	}
	began := time.Now()
	_, err := submitAndFollow(ctx, c.client, &pb.SubmitRequest{Pool: poolName, Spec: spec})
	return time.Since(began), err
}

// waitWorkerIdle waits until the worker has used no CPU time for a moment. Call it before
// measuring anything else on this machine.
func (c *gitCluster) waitWorkerIdle(ctx context.Context) error {
	used := time.Duration(-1)
	since := time.Now()
	return pollUntil(ctx, "the worker to be idle", func() (bool, error) {
		now, err := cpuTime(c.worker.Pid())
		if now != used {
			used = now
			since = time.Now()
		}
		return time.Since(since) > 200*time.Millisecond, err
	})
}
