//go:build linux

package clustertest

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	noAccess   = pb.JobAccess_JOB_ACCESS_UNSPECIFIED
	jobsAccess = pb.JobAccess_JOB_ACCESS_JOBS
	keptAccess = pb.JobAccess_JOB_ACCESS_KEPT_DIRECTORIES
)

// team is a cluster in which client ci may share its jobs with another.
type team struct {
	*fileCluster
	name   string // of the other client
	viewer capability.Capability
}

func (c *fileCluster) newTeam(name string, pools ...string) *team {
	return &team{c, name, c.NewClient(name, pools...)}
}

func (c *team) share(access pb.JobAccess) *pb.ShareJobsReply {
	c.t.Helper()
	reply, err := c.Client(c.Admin).Admin().ShareJobs(c.Context(), &pb.ShareJobsRequest{Client: "ci", Viewers: []string{c.name}, Access: access})
	c.must(err)
	return reply
}

func (c *team) jobs() pb.JobServiceClient { return c.Client(c.viewer).Jobs() }

func (c *team) getJob(id uint64) error {
	return errorOf(c.jobs().GetJob(c.Context(), &pb.GetJobRequest{Id: id}))
}

func (c *team) submitSpec(with capability.Capability, spec *pb.JobSpec) (uint64, error) {
	reply, err := c.Client(with).Jobs().Submit(c.Context(), &pb.SubmitRequest{Pool: "p", Spec: spec})
	return reply.GetJob(), err
}

// waitingJob returns the spec of a job that no worker takes.
func waitingJob(change func(*pb.JobSpec)) *pb.JobSpec {
	spec := Job("ok", "1")
	spec.Labels = []*pb.Label{{Name: "on", Value: "no-worker"}}
	change(spec)
	return spec
}

func (b *testBundle) digest() string {
	sum := sha256.New()
	for _, p := range b.manifest.Pieces {
		sum.Write(p.Sha256)
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// tryReading makes every call that reads a finished job with artifacts.
func (c *team) tryReading(done *testBundle) map[string]error {
	ctx, id := c.Context(), done.proof.Job
	return map[string]error{
		"show":      c.getJob(id),
		"list":      errorOf(c.jobs().ListJobs(ctx, &pb.ListJobsRequest{Client: "ci", Pool: "p"})),
		"explain":   errorOf(c.jobs().Explain(ctx, &pb.ExplainRequest{Id: id})),
		"watch":     errorOf(watchUntilFinished(ctx, c.Client(c.viewer), id)),
		"log":       errorOf(ReadLog(ctx, c.Client(c.viewer), fsm.JobID(id), 1)),
		"artifacts": errorOf(c.filesOf(c.viewer).FindBundle(ctx, &pb.FindBundleRequest{By: &pb.FindBundleRequest_ArtifactsOf{ArtifactsOf: id}})),
		"piece":     errorOf(c.getPiece(c.viewer, c.Nodes[0], done.ref(1, nil))),
		"input":     errorOf(c.submitSpec(c.viewer, waitingJob(func(s *pb.JobSpec) { s.Inputs = []uint64{id} }))),
	}
}

func (c *team) checkReading(done *testBundle, refusal string) {
	c.t.Helper()
	for what, err := range c.tryReading(done) {
		if refusal != "" {
			c.checkRefused(what, err, reason.Denied, refusal)
		} else if err != nil {
			c.t.Errorf("%s: %v", what, err)
		}
	}
}

func TestSharedJobs(t *testing.T) {
	c := startFileCluster(t, Options{Nodes: 1})
	c.NewPool("q", nil)
	done := c.makeArtifacts(c.Nodes[0])
	for name, test := range map[string]func(*team, *testBundle){
		"reading": testReadingSharedJobs, "lists": testListsOfSharedJobs, "only-reading": testSharedJobsAreOnlyRead, "pools": testSharingKeepsPools,
		"source": testSharedSource, "kept": testSharedKeptDirectory, "streams": testUnsharingEndsStreams, "only-admins": testOnlyAdminsShare,
	} {
		t.Run(name, func(t *testing.T) {
			cluster, own := *c.Cluster, *c
			cluster.t, own.Cluster = t, &cluster
			test(own.newTeam(name), done)
		})
	}
}

func testReadingSharedJobs(c *team, done *testBundle) {
	const refusal = "weir client share ci --with reading"
	c.checkReading(done, refusal)
	c.share(jobsAccess)
	c.checkReading(done, "")
	c.newTeam("stranger").checkReading(done, "--with stranger")
	own, err := c.submitSpec(c.viewer, Job("ok", "1"))
	c.must(err)
	c.checkRefused("the other direction", errorOf(c.Client(c.ci).Jobs().GetJob(c.Context(), &pb.GetJobRequest{Id: own})),
		reason.Denied, "share reading --with ci")
	if cancelled := c.share(noAccess).Cancelled; len(cancelled) != 1 || len(jobAt(c.Cluster, cancelled[0]).SharedUse.GetInputsOf()) != 1 {
		c.t.Errorf("cancelled %v, want the job with the input", cancelled)
	}
	c.checkReading(done, refusal)
}

// Lists and events have shared jobs only on request.
func testListsOfSharedJobs(c *team, done *testBundle) {
	c.share(jobsAccess)
	own, err := c.jobs().ListJobs(c.Context(), &pb.ListJobsRequest{})
	if err != nil || len(own.Jobs) > 0 || !slices.Equal(own.SharedClients, []string{"ci"}) {
		c.t.Errorf("the client's own list: %v, %v", own, err)
	}
	shared, err := c.jobs().ListJobs(c.Context(), &pb.ListJobsRequest{Client: "ci", Before: done.proof.Job + 1})
	if err != nil || len(shared.Jobs) != 1 || shared.Jobs[0].Shared != jobsAccess {
		c.t.Errorf("the shared list: %v, %v", shared, err)
	}
	id, err := c.submitSpec(c.viewer, Job("ok", "1"))
	c.must(err)
	events, err := c.jobs().WatchEvents(c.Context(), &pb.WatchEventsRequest{From: 1, Kinds: []string{"job-queued"}})
	c.must(err)
	batch, err := events.Recv()
	for err == nil && len(batch.Events) == 0 {
		batch, err = events.Recv()
	}
	if err != nil || batch.Events[0].Job != id {
		c.t.Errorf("the first events: %v, %v", batch, err)
	}
}

func testSharedJobsAreOnlyRead(c *team, done *testBundle) {
	c.share(keptAccess)
	ctx, n, running := c.Context(), c.Nodes[0], c.startAttempt(c.ci)
	defer c.finishAttempt(running)
	cache, source := c.upload(c.worker, n, newTestBundle(running), cacheKind), c.upload(c.ci, n, newTestBundle(nil), sourceKind)
	own := c.startAttempt(c.viewer)
	defer c.finishAttempt(own)
	console, err := pb.NewConsoleServiceClient(c.Client(c.viewer)).Attach(ctx)
	c.must(err)
	c.must(console.Send(&pb.ConsoleMessage{Attach: &pb.AttachRequest{Job: running.Job, Lease: running.Lease}}))
	for what, err := range map[string]error{
		"cancel": errorOf(c.jobs().Cancel(ctx, &pb.CancelRequest{Id: running.Job})),
		"cancel on disconnect": c.Client(c.viewer).Watch(ctx,
			&pb.WatchRequest{Id: running.Job, CancelOnDisconnect: true},
			func(*pb.JobEvent) error { return fmt.Errorf("got an event") }),
		"attach":           errorOf(console.Recv()),
		"delete artifacts": errorOf(c.filesOf(c.viewer).DeleteArtifacts(ctx, &pb.DeleteArtifactsRequest{Job: done.proof.Job})),
	} {
		c.checkRefused(what, err, reason.Denied, "only for reading")
	}
	for what, err := range map[string]error{
		"submit as the owner":  errorOf(c.jobs().Submit(ctx, &pb.SubmitRequest{Pool: "p", Client: "ci", Spec: Job("ok", "1")})),
		"list caches":          errorOf(c.filesOf(c.viewer).ListCaches(ctx, &pb.ListCachesRequest{Client: "ci"})),
		"clear caches":         errorOf(c.filesOf(c.viewer).ClearCaches(ctx, &pb.ClearCachesRequest{Pool: "p", Client: "ci"})),
		"read a cache":         errorOf(c.getPiece(c.viewer, n, cache.ref(1, nil))),
		"use a cache in a job": errorOf(c.getPiece(c.worker, n, cache.ref(1, own))),
		"write an upload":      c.putPiece(c.viewer, n, source.ref(1, nil), source.pieces[1]),
	} {
		c.checkRefused(what, err, reason.Denied, "")
	}
}

func testSharingKeepsPools(c *team, done *testBundle) {
	narrow := c.newTeam("narrow", "q")
	narrow.share(keptAccess)
	narrow.checkReading(done, "weir cap create")
	if list, err := narrow.jobs().ListJobs(c.Context(), &pb.ListJobsRequest{Client: "ci"}); err != nil || len(list.Jobs) > 0 {
		c.t.Errorf("the list: %v, %v", list, err)
	}
}

// A job that reopens a shared job may use that job's upload and no other upload. The new job
// belongs to the client that submitted it.
func testSharedSource(c *team, _ *testBundle) {
	source, other := c.upload(c.ci, c.Nodes[0], newTestBundle(nil), sourceKind), c.upload(c.ci, c.Nodes[0], newTestBundle(nil), sourceKind)
	old, err := c.submitSpec(c.ci, waitingJob(func(s *pb.JobSpec) { s.Upload = source.digest() }))
	c.must(err)
	reopen := func(job uint64, upload *testBundle) (uint64, error) {
		return c.submitSpec(c.viewer, waitingJob(func(s *pb.JobSpec) { s.Reopens, s.Upload = job, upload.digest() }))
	}
	c.checkRefused("before sharing", errorOf(reopen(old, source)), reason.NotFound, "client source has no uploaded")
	c.share(jobsAccess)
	c.checkRefused("another upload", errorOf(reopen(old, other)), reason.NotFound, "client source has no uploaded")
	c.checkRefused("without looking into a job", errorOf(reopen(0, source)), reason.NotFound, "client source has no uploaded")
	id, err := reopen(old, source)
	c.must(err)
	if j := jobAt(c.Cluster, id); j.Client != c.name || j.Files.Source != source.id {
		c.t.Errorf("the new job is of %s, with the files %v", j.Client, j.Files)
	}
	if cancelled := c.share(noAccess).Cancelled; !slices.Equal(cancelled, []uint64{id}) {
		c.t.Errorf("cancelled %v, want job %d", cancelled, id)
	}
}

func testSharedKeptDirectory(c *team, done *testBundle) {
	failed, err := c.submitSpec(c.ci, Job("fail", "1"))
	c.must(err)
	reopen := func(job uint64, keptOn string) (uint64, error) {
		spec := Job("hold", rand.Text())
		spec.Reopens, spec.KeptOn = job, keptOn
		return c.submitSpec(c.viewer, spec)
	}
	c.share(jobsAccess)
	c.checkRefused("with the first right", errorOf(reopen(failed, "w1")), reason.Expired, "weir client share ci --with kept --kept-directories")
	c.share(keptAccess)
	withInput, err := c.submitSpec(c.ci, waitingJob(func(s *pb.JobSpec) { s.Inputs = []uint64{done.proof.Job} }))
	c.must(err)
	c.checkRefused("without the job's inputs", errorOf(reopen(withInput, "w1")), reason.Invalid, "needs that job's inputs")
	withCopy, err := reopen(failed, "w1")
	c.must(err)
	fromSource, err := reopen(failed, "")
	c.must(err)
	if cancelled := c.share(jobsAccess).Cancelled; !slices.Equal(cancelled, []uint64{withCopy}) {
		c.t.Errorf("without the second right, %v are cancelled; want job %d", cancelled, withCopy)
	}
	if cancelled := c.share(noAccess).Cancelled; !slices.Contains(cancelled, fromSource) {
		c.t.Errorf("without any right, %v are cancelled; want job %d", cancelled, fromSource)
	}
}

func testUnsharingEndsStreams(c *team, _ *testBundle) {
	c.share(jobsAccess)
	shared, own := c.startAttempt(c.ci), c.startAttempt(c.viewer)
	defer c.finishAttempt(shared)
	ownWatch, err := c.jobs().Watch(c.Context(), &pb.WatchRequest{Id: own.Job})
	c.must(err)
	c.must(errorOf(ownWatch.Recv()))
	endings := c.openSharedStreams(c.Nodes[0], shared.Job)
	c.share(noAccess)
	for what, await := range endings {
		c.checkRefused(what, await(), reason.Denied, "does not share")
	}
	c.finishAttempt(own)
	c.must(errorOf(ownWatch.Recv()))
}

// openSharedStreams follows a running job and its log, and begins a download that is too large for the
// connection's buffers. Each function returns the error that ends one of them.
func (c *team) openSharedStreams(n *Node, job uint64) map[string]func() error {
	const size = 8 << 20
	large := newTestBundle(c.startAttempt(c.ci))
	large.pieces[0] = make([]byte, size)
	sum := sha256.Sum256(large.pieces[0])
	large.manifest.Pieces[0] = &pb.Piece{Sha256: sum[:], StoredBytes: size, PlainBytes: size}
	large.manifest.Bytes = size - 2000
	c.finishAttempt(c.upload(c.worker, n, large, artifactsKind).proof)
	ctx, conn := withBearerToken(c.Context(), c.viewer), rawConn(c.t.(*testing.T), c.Cluster, c.viewer, n)
	watch, err := pb.NewJobServiceClient(conn).Watch(ctx, &pb.WatchRequest{Id: job})
	c.must(err)
	log, err := pb.NewJobServiceClient(conn).ReadLog(ctx, &pb.ReadLogRequest{Job: job, Attempt: 1, Follow: true})
	c.must(err)
	download, err := pb.NewFileServiceClient(conn).GetPiece(ctx, &pb.GetPieceRequest{Ref: large.ref(0, nil)})
	c.must(err)
	return map[string]func() error{"watch": startDraining(c, watch.Recv), "log": startDraining(c, log.Recv), "download": startDraining(c, download.Recv)}
}

// startDraining receives the first message of a stream, and returns a function that receives the rest.
func startDraining[M any](c *team, receive func() (M, error)) func() error {
	c.t.Helper()
	c.must(errorOf(receive()))
	return func() error {
		for {
			if _, err := receive(); err != nil {
				return err
			}
		}
	}
}

func testOnlyAdminsShare(c *team, _ *testBundle) {
	operator, _ := c.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_OPERATOR})
	for _, with := range []capability.Capability{operator, c.ci, c.viewer} {
		_, err := c.Client(with).Admin().ShareJobs(c.Context(), &pb.ShareJobsRequest{Client: "ci", Viewers: []string{c.name}, Access: jobsAccess})
		c.checkRefused("sharing", err, reason.Denied, "admin")
	}
}

func TestSharingEndsWithEitherClient(t *testing.T) {
	c := startFileCluster(t, Options{Nodes: 1}).newTeam("ada")
	done := c.makeArtifacts(c.Nodes[0])
	replaceClient := func(name string) capability.Capability {
		c.must(errorOf(c.Client(c.Admin).Admin().RemoveClient(c.Context(), &pb.RemoveClientRequest{Name: name})))
		return c.NewClient(name)
	}
	c.share(keptAccess)
	c.viewer = replaceClient("ada")
	c.checkReading(done, "does not share")

	c.share(keptAccess)
	shell, err := c.submitSpec(c.viewer, waitingJob(func(s *pb.JobSpec) { s.Reopens = done.proof.Job }))
	c.must(err)
	c.ci = replaceClient("ci")
	if kind := jobAt(c.Cluster, shell).Outcome.GetKind(); kind != pb.OutcomeKind_OUTCOME_CANCELLED {
		t.Errorf("a job with the removed client's source: %v", kind)
	}
	newer := c.makeArtifacts(c.Nodes[0])
	c.checkReading(newer, "does not share")

	c.share(keptAccess)
	c.checkReading(newer, "")
	c.checkRefused("a job of the removed client", c.getJob(done.proof.Job), reason.Denied, "removed client")
	if list, err := c.jobs().ListJobs(c.Context(), &pb.ListJobsRequest{Client: "ci"}); err != nil || len(list.Jobs) != 1 {
		t.Errorf("the list: %v, %v", list, err)
	}
}

// All nodes enforce the sharing of jobs, also after a change of leader and a restore.
func TestSharingIsReplicated(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := startFileCluster(t, Options{}).newTeam("ada")
	c.share(jobsAccess)
	c.Transfer(c.Client(c.Admin), c.Followers()[0])
	running := c.startAttempt(c.ci)
	shell, err := c.submitSpec(c.viewer, waitingJob(func(s *pb.JobSpec) { s.Reopens = running.Job }))
	c.must(err)
	snapshot := c.saveSnapshot()
	endings := c.openSharedStreams(c.Followers()[0], running.Job)
	c.share(noAccess)
	for _, what := range []string{"log", "watch"} {
		// not the download: it may finish before a follower learns of the change
		c.checkRefused(what, endings[what](), reason.Denied, "does not share")
	}
	c.finishAttempt(running)
	c.restoreSnapshot(snapshot)
	c.must(c.getJob(running.Job))
	if cancelled := c.share(noAccess).Cancelled; !slices.Equal(cancelled, []uint64{shell}) {
		t.Errorf("after the restore, %v are cancelled; want job %d", cancelled, shell)
	}
	c.CheckStates()
}
