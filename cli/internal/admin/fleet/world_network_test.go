package fleet

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/admin/sshshell"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/protocol/shellcmd"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// run calls command with a maintenance like the one from beginMaintenance, but connected to the
// fake cluster. pins are the fingerprints of the cluster's CAs.
func (o *operator) run(offered setup.Build, pins []mtls.Pin, command func(context.Context, *maintenance) error) error {
	ctx, cancel := context.WithCancel(o.t.Context())
	defer cancel()
	s := &maintenance{Env: &cmdenv.Env{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: &o.said, Now: time.Now},
		MaintenanceOptions: o.options, loginResults: map[string]loginResult{}}
	s.Wait, s.Yes = time.Minute, true
	s.openedCluster = &openedCluster{dir: o.dir, pins: pins, unlock: func() {}, network: network{
		admin:        fakeCluster{o: o},
		patientAdmin: fakeCluster{o: o},
		reconnect:    func() (clusterClient, error) { return fakeCluster{o: o}, nil },
		lookUp: func(_ context.Context, login string) (sshshell.Destination, error) {
			return sshshell.Destination{Text: login}, nil
		},
		logIn: func(_ context.Context, d sshshell.Destination) (remoteMachine, error) {
			o.logins = append(o.logins, d.Text)
			m := o.findMachine(d.Text[strings.Index(d.Text, "@")+1:])
			if m == nil || !strings.HasPrefix(d.Text, o.sshUser) {
				return nil, errors.New("cannot log in")
			}
			shell := &fakeShell{o: o, m: m, offered: offered, pins: pins}
			return shell, shell.step("log in", func() {})
		},
		fetchCertificate: func(_ context.Context, _ *cmdenv.Env, address string, _ []mtls.Pin) (cert *x509.Certificate, err error) {
			err = o.step("handshake "+address, func() { cert = o.findMachine(strings.TrimSuffix(address, ":7000")).served })
			return cert, err
		},
	}}
	for _, n := range o.nodes {
		s.plan.Nodes = append(s.plan.Nodes, setup.Node{Name: n.name, Host: n.name, Port: "7000"})
	}
	o.cancel, o.note, o.askedAt = cancel, &s.interruptNote, map[string]int{}
	defer s.endMaintenance()
	return withMajorityAdvice(ctx, s.Env, s.admin, command(ctx, s))
}

// findMachine returns the machine that ssh knows by a name, or nil.
func (w *world) findMachine(name string) *fakeMachine {
	for _, m := range w.machines {
		if cmp.Or(m.sshName, m.name) == name {
			return m
		}
	}
	return nil
}

// fakeShell implements remoteMachine for a fakeMachine.
type fakeShell struct {
	o       *operator
	m       *fakeMachine
	offered setup.Build
	pins    []mtls.Pin
	keyKeeper
}

func (s *fakeShell) ReadBackupCapability() (capability.Capability, bool, error) {
	return capability.Capability{}, false, nil
}

func (s *fakeShell) InstallBackupAgent(capability.Capability) (string, error) {
	return "", errors.New("the machine has no snapshot agent")
}

func (s *fakeShell) step(call string, do func()) error {
	s.o.mu.Lock()
	isGone := s.m.isGone
	s.o.mu.Unlock()
	if isGone {
		return errConnectionLost
	}
	return s.o.step(s.m.name+": "+call, do)
}

func ask[T any](s *fakeShell, call string, answer func() T) (result T, err error) {
	err = s.step(call, func() { result = answer() })
	return result, err
}

func (s *fakeShell) ReadLogTail(setup.Service) string { return "the log of " + s.m.name }
func (s *fakeShell) IsNodeUnready() (bool, error)     { return false, nil }
func (s *fakeShell) ReadStagedLevel() (uint32, error) { return featureLevels[s.offered], nil }

func (s *fakeShell) IsServiceActive(unit setup.Service) (bool, error) {
	s.o.mu.Lock()
	defer s.o.mu.Unlock()
	return !s.m.services[unit.Unit].process.IsStopped, nil
}

func (s *fakeShell) CheckStagedConfig(unit setup.Service, _ setup.Process) (string, error) {
	return "", s.m.services[unit.Unit].configError
}

func (s *fakeShell) ReadIdentity([]mtls.Pin) (id setup.Identity, _ error) {
	if s.m.services[setup.NodeService.Unit] != nil {
		id.Node = s.m.name
	}
	if worker := s.m.services[setup.WorkerService.Unit]; worker != nil {
		id.Worker, id.Pool = s.m.name, worker.pool
	}
	return id, nil
}

func (s *fakeShell) ReadProcess(unit setup.Service) (setup.Process, error) {
	return ask(s, "read "+unit.Unit, func() setup.Process {
		service := s.m.services[unit.Unit]
		service.process.Age = time.Since(service.startedAt)
		return service.process
	})
}

func (s *fakeShell) TryUpgradeLock() (string, error) {
	return ask(s, "lock", func() string {
		if s.m.lockedBy != nil {
			return "4711"
		}
		s.m.lockedBy = s
		return ""
	})
}

func (s *fakeShell) Close() {
	s.o.mu.Lock()
	defer s.o.mu.Unlock()
	unlock := func() {
		if s.m.lockedBy == s {
			s.m.lockedBy = nil
		}
	}
	if !s.o.dies {
		unlock()
		return
	}
	time.AfterFunc(5*time.Second, func() {
		s.o.mu.Lock()
		defer s.o.mu.Unlock()
		unlock()
	})
}

func (s *fakeShell) StageUpgrade(_, _ []string) (*setup.Upgrade, error) {
	return ask(s, "stage", func() *setup.Upgrade { return &setup.Upgrade{New: s.offered, Installed: s.m.installed} })
}

func (s *fakeShell) IsUpgradeInstalled(u *setup.Upgrade) (bool, error) {
	return ask(s, "is installed", func() bool { return s.m.installed == u.New })
}

// change runs a call that modifies the machine, as one interruptible step.
func (s *fakeShell) change(call string, change func()) error {
	return s.step(call, func() {
		change()
		s.o.noteChange()
	})
}

func (s *fakeShell) InstallUpgrade(u *setup.Upgrade, _ bool) error {
	return s.change("install", func() { s.m.installed = u.New })
}

func (s *fakeShell) RestartService(unit setup.Service) error {
	return s.change("restart", func() { s.o.restart(s.m.services[unit.Unit]) })
}

func (s *fakeShell) DrainProcess(pid int) error {
	worker := s.m.services[setup.WorkerService.Unit]
	if isDue, err := ask(s, "signal", func() bool { return worker.process.PID == pid && !worker.isDraining }); !isDue {
		return err
	}
	return s.change("drain", func() {
		s.o.expect(count(s.o.nodes, isUpgraded) == len(s.o.nodes), "worker %s is drained before the nodes are done", s.m.name)
		s.o.drain(worker, cmp.Or(worker.jobsTake, time.Duration(worker.builds)*buildTime))
	})
}

func (s *fakeShell) ReadNodeTLS() (setup.NodeTLS, error) {
	return ask(s, "read TLS", func() setup.NodeTLS { return setup.NodeTLS{Certificate: s.m.stored, Pins: s.pins} })
}

func (s *fakeShell) ReplaceCertificate(_ setup.NodeTLS, files mtls.Pair) error {
	pair, err := tls.X509KeyPair(files.CertPEM, files.KeyPEM)
	if err != nil {
		return err
	}
	return s.change("replace", func() {
		s.m.stored = pair.Leaf
		s.o.after(2*time.Second, s.m.services[setup.NodeService.Unit], func() { s.m.served = s.m.stored })
	})
}

// fakeCluster implements clusterClient. Like the leader of an earlier release, it does not decide
// whether a node may stop, but leaves that to the command.
type fakeCluster struct {
	pb.AdminServiceClient
	pb.JobServiceClient
	o *operator
}

func (c fakeCluster) Admin() pb.AdminServiceClient    { return c }
func (c fakeCluster) Jobs() pb.JobServiceClient       { return c }
func (c fakeCluster) Members() pb.MembershipClient    { return fakeMembers{o: c.o} }
func (c fakeCluster) Backups() pb.BackupServiceClient { return fakeBackups{o: c.o} }
func (c fakeCluster) Close() error                    { return nil }

func (w *world) listMembers() (members []*pb.Member) {
	for _, n := range w.nodes {
		member := &pb.Member{Name: n.name, NodeId: n.name, Address: n.name + ":7000", Suffrage: "voter", Health: "ok"}
		if n.isGone {
			member.Health = "silent"
		}
		if !n.hasLeft {
			members = append(members, member)
		}
	}
	return members
}

func (c fakeCluster) Survey(context.Context) (reports []client.NodeReport) {
	time.Sleep(time.Second) // Let simulated time pass, so that the cluster can change during the survey.

	_ = c.o.step("survey", func() { // Ignore the error: after an interruption, the survey just has no reports.
		for _, n := range c.o.nodes {
			reports = append(reports, client.NodeReport{Address: n.name + ":7000", Status: c.o.describeNode(n)})
		}
	})
	return reports
}

func (c fakeCluster) ListWorkers(context.Context, *pb.ListWorkersRequest, ...grpc.CallOption) (*pb.ListWorkersReply, error) {
	list := &pb.ListWorkersReply{}
	return list, c.o.step("list workers", func() {
		for _, s := range c.o.workers {
			w := &pb.Worker{
				Pool:           s.pool,
				Name:           s.name,
				LastHeardMsAgo: 1,
				State:          "ready",
				Connected:      s.isReady,
				Running:        uint32(s.builds),
				Version:        s.process.Release(),
			}
			switch {
			case !s.isReady:
				w.State = "disconnected"
			case s.isDraining:
				w.State = "draining"
			case s.isPaused:
				w.State, w.Pause = "paused", &pb.Pause{}
			}
			if !s.hasLeft {
				list.Workers = append(list.Workers, w)
			}
		}
		list.Workers = append(list.Workers, c.o.goneWorkers...)
	})
}

// ListJobs lists the jobs of the busy workers. The worker with index i runs the job with id i+1.
func (c fakeCluster) ListJobs(_ context.Context, req *pb.ListJobsRequest, _ ...grpc.CallOption) (*pb.ListJobsReply, error) {
	c.o.mu.Lock()
	defer c.o.mu.Unlock()
	list := &pb.ListJobsReply{}
	for i, s := range c.o.workers {
		if s.builds > 0 && cmp.Or(req.Pool, s.pool) == s.pool {
			attempt := &pb.Attempt{Worker: s.name, StartedMs: s.startedAt.UnixMilli()}
			list.Jobs = append(list.Jobs, &pb.Job{Id: uint64(i + 1), Pool: s.pool, Client: "ada", Interactive: s.hasShell, Attempts: []*pb.Attempt{attempt}})
		}
	}
	return list, nil
}

func (c fakeCluster) GetJob(_ context.Context, req *pb.GetJobRequest, _ ...grpc.CallOption) (*pb.Job, error) {
	c.o.mu.Lock()
	defer c.o.mu.Unlock()
	if !c.o.workers[req.Id-1].hasShell {
		return &pb.Job{}, nil
	}
	shell := &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: shellcmd.Unix()}}
	return &pb.Job{Spec: &pb.JobSpec{Kind: shell, Streams: true, TimeLimitMs: (8 * time.Hour).Milliseconds()}}, nil
}

func (fakeCluster) GetPool(context.Context, *pb.GetPoolRequest, ...grpc.CallOption) (*pb.Pool, error) {
	return &pb.Pool{Effective: &pb.PoolConfig{TimeLimitMs: (2 * time.Hour).Milliseconds()}}, nil
}

type fakeMembers struct {
	pb.MembershipClient
	o *operator
}

func (m fakeMembers) ListMembers(_ context.Context, req *pb.ListMembersRequest, _ ...grpc.CallOption) (*pb.ListMembersReply, error) {
	list := &pb.ListMembersReply{}
	return list, m.o.step("list members", func() {
		list.Members = m.o.listMembers()
		if !req.CheckStop {
			return
		}
		facts := stopcheck.StopFacts{Members: list.Members, Quorum: true, Statuses: map[string]*pb.NodeStatus{}}
		for _, n := range m.o.nodes {
			if status := m.o.describeNode(n); status != nil {
				facts.Statuses[n.name] = status
			}
		}
		list.StopChecks = facts.CheckStops()
	})
}

type fakeBackups struct {
	pb.BackupServiceClient
	o *operator
}

func (b fakeBackups) Save(context.Context, *pb.SaveSnapshotRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[pb.SnapshotPiece], error) {
	var header pb.SnapshotFile
	if err := b.o.step("save", func() { header.FeatureLevel = b.o.level }); err != nil {
		return nil, err
	}
	stream := &fakeSnapshot{}
	return stream, backup.Write(&stream.file, &header, strings.NewReader(""))
}

type fakeSnapshot struct {
	grpc.ClientStream
	file bytes.Buffer
}

func (s *fakeSnapshot) Recv() (*pb.SnapshotPiece, error) {
	if s.file.Len() == 0 {
		return nil, io.EOF
	}
	return &pb.SnapshotPiece{Data: s.file.Next(s.file.Len())}, nil
}

// describeNode returns the status of a node, or nil if it does not answer.
func (o *operator) describeNode(n *fakeService) *pb.NodeStatus {
	if n.process.PID == 0 || n.isGone {
		return nil
	}
	status := &pb.NodeStatus{Name: n.name, NodeId: n.name, Term: 1, Ready: n.isReady, Version: n.process.Release(),
		LeaderName: o.leader.name, FeatureLevel: featureLevels[n.process.Build], AgreedLevel: o.level, Members: o.listMembers()}
	if n == o.leader {
		status.State = "leader"
	}
	return status
}
