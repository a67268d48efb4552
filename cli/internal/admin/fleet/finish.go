package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/protocol/statustext"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// weir setup finish is the last part of a set-up, after weir setup plan has written the cluster directory and
// weir setup apply has run on the machines. It creates what needs a running cluster: the admin capability, the
// pool, a client and the snapshot agents' capability. weir setup ssh takes the same steps.
//
// The command can be repeated. A step counts as done if its capability file is in the directory. The workers'
// file exists from the start, so the pool counts as created once that file has lost its "pending" mark.

const DefaultClient = "ci"

type FinishOptions struct {
	Dir, Client string
	Wait        time.Duration
}

// finisher takes the steps of weir setup finish.
type finisher struct {
	*cmdenv.Env
	dir       clusterDir
	plan      setup.Plan
	pool      string // pool of the workers and the test build
	client    string
	wait      time.Duration
	buildWait time.Duration // how long to wait for the test build
	nodes     []setup.Node  // the nodes that must become ready
	again     string        // the command that resumes the set-up after a failure
	isRepeat  bool          // an earlier run has made the admin capability
}

// FinishCluster waits for the nodes of a plan, creates the admin, the pool and a client, and runs a test build.
func FinishCluster(ctx context.Context, e *cmdenv.Env, o FinishOptions) (err error) {
	f := finisher{Env: e, dir: findClusterDir(o.Dir), client: o.Client, wait: o.Wait, buildWait: max(o.Wait, time.Minute)}
	if f.plan, err = f.dir.readPlan(); errors.Is(err, fs.ErrNotExist) {
		return cmdenv.UsageError("there is no plan in %s: run this command where you ran `weir setup plan`, "+
			"or name the directory with --dir", o.Dir)
	}
	if err = cmp.Or(err, fsm.ValidateName("client", o.Client)); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if name := strings.ToLower(o.Client); name == "admin" || name == "worker" {
		return cmdenv.UsageError("--client %s: %s.cap is another capability's file; choose another name", o.Client, name)
	}
	f.nodes = f.plan.AllNodes()
	f.again = "`" + f.dir.finishCommand() + "`"
	f.pool = f.plan.Pool
	f.isRepeat = hasFile(f.adminFile())
	if err := f.createAdmin(ctx); err != nil {
		return err
	}
	admin, err := connectWith(e, f.adminFile(), f.wait)
	if err != nil {
		return err
	}
	defer admin.Close()
	for _, step := range []func(context.Context, *client.Client) error{
		f.createPool,
		f.createClient,
		f.createBackupCapability,
		f.awaitWorker,
		f.runTestBuild,
	} {
		if err := step(ctx, admin); err != nil {
			return err
		}
	}
	f.printFirstCommands()
	fmt.Fprintf(e.Stdout, "\nTo add a worker, apply %s on it.\n", f.dir.workerFile())
	f.adviseOnApplyingBackups(ctx, admin)
	return nil
}

func (f finisher) printFirstCommands() {
	fmt.Fprintf(f.Stdout, "The cluster works. Next:\n\n  weir status --connect %s\n  weir submit --connect %s --pool %s -- uname -a\n",
		f.adminFile(), f.clientFile(), f.pool)
}

func (f finisher) adminFile() string { return f.dir.adminFile() }

func (f finisher) clientFile() string { return f.dir.joinPath(f.client + ".cap") }

// connectWith returns a client for the capability in a file.
func connectWith(e *cmdenv.Env, file string, retryFor time.Duration) (*client.Client, error) {
	c, err := capability.Load(file)
	if err != nil {
		return nil, cmdenv.UsageError("%w", err)
	}
	o, err := e.CompleteOptions(client.Options{RetryFor: retryFor, Notice: e.PrintNotice})
	if err != nil {
		return nil, err
	}
	return client.New(c, o)
}

// newestTLSDir returns the directory of the newest certificate among the nodes that must be ready.
func (f finisher) newestTLSDir() string { return f.dir.tlsDir(f.nodes[len(f.nodes)-1]) }

// nodeStartTime is how long nodes may need to find each other after the last one has begun to answer. Until then,
// a node that the others have not reached yet looks like one behind a closed port.
const nodeStartTime = 30 * time.Second

// awaitNodes waits for all nodes, so that a closed port shows now and not at the first failure.
func (f finisher) awaitNodes(ctx context.Context) error {
	addresses := setup.Plan{Nodes: f.nodes}.Addresses()
	// Ask all of the plan's nodes, not only f.nodes, to detect that they have formed separate
	// clusters.
	cl, err := tlsdir.ClientAsNode(f.Env, f.newestTLSDir(), f.plan.Addresses(), f.wait)
	if err != nil {
		return err
	}
	defer cl.Close()
	isUnreadyAndNotAwaited := func(r client.NodeReport) bool {
		// Ignore an unready node that is not in f.nodes, because a new node may be meant to replace
		// it.
		return (r.Err != nil || !r.Status.Ready) && !slices.Contains(addresses, r.Address)
	}
	began := f.Now()
	lastSilence := began // when a node last failed to answer
	err = f.awaitStep(ctx, "the nodes", func() []string {
		reports := slices.DeleteFunc(cl.Survey(ctx), isUnreadyAndNotAwaited)
		if slices.ContainsFunc(reports, func(r client.NodeReport) bool { return r.Err != nil }) {
			lastSilence = f.Now()
		}
		// Report "still starting" only in the first half of the wait, so that the final error names
		// the likely cause.
		isEarly := f.Now().Sub(began) < f.wait/2
		return listNodeProblems(reports, isEarly && f.Now().Sub(lastSilence) < nodeStartTime)
	})
	if err != nil {
		return err
	}
	f.PrintStatus("the nodes are ready")
	return nil
}

// createAdmin waits for the nodes, and makes the admin capability.
func (f finisher) createAdmin(ctx context.Context) error {
	if err := f.awaitNodes(ctx); err != nil {
		return err
	}
	if _, err := os.Stat(f.adminFile()); err == nil {
		return nil
	}
	tlsDir := f.newestTLSDir()
	cl, err := tlsdir.ClientAsNode(f.Env, tlsDir, f.plan.Addresses(), f.wait)
	if err != nil {
		return err
	}
	defer cl.Close()
	return capfile.Mint(f.Env, f.adminFile(), func(hash []byte) (*pb.NewCapability, error) {
		made, err := cl.Admin().AdminInit(ctx, &pb.AdminInitRequest{TokenSha256: hash})
		if client.Reason(err) == reason.Refused {
			err = fmt.Errorf("%w; copy it to %s, or make another with `weir admin init --again --tls-dir %s --node %s --file %[2]s`",
				err, f.adminFile(), tlsDir, f.plan.Nodes[0].Address())
		}
		return made, err
	})
}

// awaitStep polls until problems returns an empty list, or f.wait has passed. While it waits, it
// prints the problems when they change.
func (f finisher) awaitStep(ctx context.Context, what string, problems func() []string) error {
	began := f.Now()
	// Print nothing in the first three seconds, when the cluster may just be starting.
	told := ""
	toldAt := began.Add(-7 * time.Second)
	for {
		list := problems()
		if len(list) == 0 {
			return nil
		}
		text := "\n  " + strings.Join(list, "\n  ")
		if f.Now().Sub(began) >= f.wait {
			return cmdenv.WithExitCode(cmdenv.ExitUnreachable,
				fmt.Errorf("gave up waiting for %s after %v:%s\nFix this and run %s again", what, f.wait, text, f.again))
		}
		if text != told && f.Now().Sub(toldAt) > 10*time.Second {
			f.PrintWrapped("waiting for %s:%s", what, text)
			told = text
			toldAt = f.Now()
		}
		if err := retry.Sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
}

// listNodeProblems lists the nodes that do not answer, or else those that are not ready: a new cluster
// begins only when all its nodes are there.
func listNodeProblems(reports []client.NodeReport, mayBeStarting bool) (problems []string) {
	if split := describeSplit(reports); split != "" {
		return []string{split}
	}
	allAnswer := !slices.ContainsFunc(reports, func(r client.NodeReport) bool { return r.Err != nil })
	if blocked := listBlockedNodes(reports); allAnswer && !mayBeStarting && len(blocked) > 0 {
		return blocked
	}
	for _, r := range reports {
		switch {
		case r.Err != nil:
			problems = append(problems, r.Address+": "+explainUnreachable(r))
		case allAnswer && !r.Status.Ready && mayBeStarting:
			problems = append(problems, r.Address+" is still starting")
		case allAnswer && !r.Status.Ready:
			problem := r.Address + " is not ready: " + ui.Clean(r.Status.Why)
			if r.Status.LeaderName == "" && len(reports) > 1 {
				problem += "; each node must reach the others at their addresses"
			}
			problems = append(problems, problem)
		}
	}
	return problems
}

// describeSplit returns a message if the nodes have formed separate clusters, with the nodes of
// each cluster. Otherwise it returns "".
func describeSplit(reports []client.NodeReport) string {
	names := map[string][]string{} // node names by cluster id
	for _, r := range reports {
		if id := r.Status.GetClusterId(); r.Err == nil && id != "" {
			names[id] = append(names[id], ui.Clean(r.Status.Name))
		}
	}
	if len(names) < 2 {
		return ""
	}
	var groups []string
	for _, group := range names {
		groups = append(groups, "("+strings.Join(group, ", ")+")")
	}
	slices.Sort(groups)
	return fmt.Sprintf("the nodes form %d separate clusters, %s: stop the nodes of the wrong one, move their data away, "+
		"and start them with `join` and without `bootstrap-expect`", len(groups), strings.Join(groups, " and "))
}

// listBlockedNodes lists the nodes that this machine can reach, but that other nodes seem unable to
// connect to. A blocked node's outgoing connections still work, so it may even be the leader.
func listBlockedNodes(reports []client.NodeReport) (problems []string) {
	for _, to := range reports {
		var callers []string
		for _, from := range reports {
			if to.Err == nil && from.Err == nil && isBlocked(from.Status, to) {
				callers = append(callers, from.Status.Name)
			}
		}
		if _, port, _ := net.SplitHostPort(to.Address); len(callers) > 0 {
			problems = append(problems, ui.Clean(fmt.Sprintf("%s cannot reach node %s at %s: open TCP port %s there for the other nodes",
				strings.Join(callers, " and "), to.Status.Name, to.Address, port)))
		}
	}
	return problems
}

// isBlocked reports whether one node's calls to another get no answer. from is the caller's status, and to is
// the report on the node that it calls. The sign depends on their roles: the caller leads, follows the other
// node, or neither.
func isBlocked(from *pb.NodeStatus, to client.NodeReport) bool {
	switch {
	case from.State == statename.NodeLeader:
		return !to.Status.Ready && to.Status.LeaderName == "" &&
			slices.ContainsFunc(from.Members, func(m *pb.Member) bool {
				return m.Name == to.Status.Name && m.Health == statename.MemberSilent
			})
	case from.LeaderName == to.Status.Name:
		return strings.Contains(from.Why, statustext.AwaitsLeadersReport)
	}
	_, why, _ := strings.Cut(from.Why, statustext.CannotReach+to.Address+": ")
	return strings.HasPrefix(why, statustext.NoAnswer) || strings.HasPrefix(why, "connect: ")
}

// explainUnreachable says why a node of a new cluster does not answer, and what to do.
func explainUnreachable(r client.NodeReport) string {
	why := client.Brief(r.Err)
	host, port, _ := net.SplitHostPort(r.Address)
	switch {
	case mtls.Explain(r.Err) != "":
		return why
	case strings.Contains(r.Err.Error(), "lookup "):
		return fmt.Sprintf("cannot resolve %s: add it to DNS or /etc/hosts (%s)", host, why)
	}
	return fmt.Sprintf("%s: check that the node's file is applied there, and that TCP port %s is open", why, port)
}

// createPool creates the pool for the capability that the workers already have. It sends the
// cluster only the hash of the capability's token and the pool's public key.
func (f finisher) createPool(ctx context.Context, admin *client.Client) error {
	file := f.dir.findPoolFile(f.plan, f.pool)
	if !hasFile(file) {
		return cmdenv.UsageError("%s", f.dir.lostWorkerFileAdvice(f.pool))
	}
	c, keys, err := capfile.LoadWorkerCapability("the workers' file", file, f.pool)
	if err != nil || c.Param(capability.ParamPending) == "" {
		return err
	}
	if len(keys) == 0 {
		return cmdenv.UsageError("%s has lost the pool's key: copy it back from a worker", file)
	}
	made, err := admin.Admin().CreatePool(ctx, &pb.CreatePoolRequest{
		Name: f.pool, Config: &pb.PoolConfig{Recipient: keys[0].Recipient()}, WorkerTokenSha256: client.TokenHash(c.Token()),
	})
	if err != nil {
		return fmt.Errorf("create pool %s: %w", f.pool, err)
	}
	if c, err = capfile.Assemble(made.Worker, c.Token(), []capfile.Finisher{capfile.WithKeys(keys...), capfile.WithTeamsMarkOf(c)}); err != nil {
		return err
	}
	f.PrintStatus("created pool %s", f.pool)
	f.shareNewPoolKey(keys[0].ID()) // before the save, after which a rerun skips this step
	return c.Save(file)
}

// shareNewPoolKey adds the id of a new pool's key to the client's capability, and says how to give it to the other
// clients. Without that id, a client refuses to send secrets to the pool.
func (f finisher) shareNewPoolKey(id string) {
	hasClientFile := hasFile(f.clientFile())
	if f.pool == f.plan.Pool && !hasClientFile {
		return // The cluster is new, so all its clients will get the id.
	}
	if hasClientFile {
		if err := changeCapabilityFile(f.clientFile(), capfile.WithPoolKey(f.pool, id)); err != nil {
			f.PrintStatus("warning: %s has not got the key of pool %s: %v", f.clientFile(), f.pool, err)
		} else {
			f.PrintStatus("added the key of pool %s to %s: store that file in CI again", f.pool, f.clientFile())
		}
	}
	f.PrintStatus("other clients need that key to send secrets to pool %s:\n  weir cap derive CLIENT.cap --pool-key %[1]s=%s --file NEW.cap",
		f.pool, id)
}

func (f finisher) createClient(ctx context.Context, admin *client.Client) error {
	if _, err := os.Stat(f.clientFile()); err == nil {
		return nil
	}
	pins, err := capfile.PinPools(ctx, f.Env, admin, nil, nil)
	if err != nil {
		return err
	}
	err = capfile.Mint(f.Env, f.clientFile(), func(hash []byte) (*pb.NewCapability, error) {
		made, err := admin.Admin().AddClient(ctx, &pb.AddClientRequest{Name: f.client, TokenSha256: hash})
		if client.Reason(err) == reason.Conflict {
			err = fmt.Errorf("%w; copy its capability to %s, or name another client with --client", err, f.clientFile())
		}
		return made, err
	}, pins)
	if err == nil && f.isRepeat {
		f.PrintStatus("created client %s, because %s was missing. If you had removed that client, remove it again and keep the file",
			f.client, f.clientFile())
	}
	return err
}

func (f finisher) awaitWorker(ctx context.Context, admin *client.Client) error {
	return f.awaitStep(ctx, "a worker", func() (problems []string) {
		list, err := admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: f.pool})
		switch {
		case err != nil:
			return []string{client.Message(err)}
		case len(list.Workers) == 0:
			return []string{"none has connected: run `weir setup apply worker.cap` on one, or read `journalctl -u weir-worker` there"}
		case slices.ContainsFunc(list.Workers, func(w *pb.Worker) bool { return w.State == statename.WorkerReady || w.Impaired }):
			return nil
		}
		for _, w := range list.Workers {
			problems = append(problems, strings.TrimSuffix(fmt.Sprintf("%s is %s: %s", w.Name, w.State, ui.Clean(w.Why)), ": "))
		}
		return problems
	})
}

func (f finisher) runTestBuild(ctx context.Context, _ *client.Client) error {
	_, err := f.submitTestBuild(ctx, 0)
	return err
}

// testBuildScript writes a script into the job's directory and executes it, as a build would
// execute ./configure.
const testBuildScript = `printf '#!/bin/sh\necho Hello from weir\n' >hello && chmod +x hello && ./hello`

// submitTestBuild runs the test build with the new client's capability. If the job finishes without
// success, it returns the job along with the error.
func (f finisher) submitTestBuild(ctx context.Context, waitLimit time.Duration) (*pb.Job, error) {
	cl, err := connectWith(f.Env, f.clientFile(), f.wait)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeoutCause(ctx, waitLimit+f.buildWait,
		fmt.Errorf("it did not end within %v: `weir pool show %s` says why", f.buildWait, f.pool))
	defer cancel()
	spec := &pb.JobSpec{
		Kind:        &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"sh", "-c", testBuildScript}}},
		WaitLimitMs: waitLimit.Milliseconds(),
	}
	var log testBuildLog
	job, err := client.NewBuilds(cl, client.BuildsOptions{RetryFor: f.wait}).Run(ctx, &pb.SubmitRequest{Pool: f.pool, Spec: spec}, &log)
	if err != nil {
		return nil, fmt.Errorf("run the test build with %s: %w", f.clientFile(), err)
	}
	where := ""
	if len(job.Attempts) > 0 {
		where = " on worker " + job.Attempts[len(job.Attempts)-1].Worker
	}
	if job.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return job, cmdenv.WithExitCode(cmdenv.ExitBuildFailed,
			fmt.Errorf("the test build, job %d, did not succeed%s: %s%s", job.Id,
				where, ui.Clean(job.Outcome.GetMessage()), log.String()))
	}
	f.PrintStatus("the test build, job %d, succeeded%s", job.Id, where)
	return job, nil
}

// testBuildLog keeps a build's log as indented lines, for an error message.
type testBuildLog struct{ strings.Builder }

func (*testBuildLog) Event(*pb.JobEvent) error { return nil }

func (l *testBuildLog) Log(d *pb.LogData) error {
	for line := range strings.Lines(string(d.Data)) {
		if l.Len() < 16<<10 {
			l.WriteString("\n  " + ui.Clean(strings.TrimSpace(line)))
		}
	}
	return nil
}
