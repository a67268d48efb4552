//go:build linux

package chaostest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/oclustertest"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	burstSize     = 200
	compilers     = 4 // each package of a burst is built with each
	burstInterval = 4 * time.Minute
	brokenShare   = 13 // one build in so many is broken
	toolsShare    = 5  // one package in so many uses git and ccache
	largeShare    = 3  // one push in so many is to the large repository

	unfetchableInterval = 5 * time.Minute

	deploymentKind  = "deployment"
	unfetchableKind = "unfetchable"
)

var burstKinds = []string{"gateway", "spec"}

func (s *soak) startLanes(running context.Context, lanes *sync.WaitGroup) {
	var peers []*oclustertest.Peer
	for range gatewayClients {
		peers = append(peers, oclustertest.NewPeer(s.t, gatewayAddress("lb"), s.Path("ci.cap")))
	}
	lanes.Go(func() {
		repeatEvery(running, burstInterval, func(round int) {
			s.pushTwice(peers, round)
			s.pushWithoutDownloads(round)
		})
	})
	startLane := func(kind string, interval time.Duration, run func(b *soakBuild, round int)) {
		lanes.Go(func() {
			repeatEvery(running, interval, func(round int) { run(s.ledger.addBuild(kind, round%brokenShare == 5), round) })
		})
	}
	startLane("386", 15*time.Second, func(b *soakBuild, _ int) { s.runNarrowBuild(b) })
	startLane("dockerfile", 30*time.Second, func(b *soakBuild, _ int) { s.runDockerfile(b) })
	startLane("ci", 12*time.Second, s.runCIJob)
	if !*hasReleasedWorkers { // They take no steps of weir exec.
		startLane("ci-in-workspace", 30*time.Second, s.runWorkspaceJob)
	}
	startLane("moved-tag", 20*time.Second, s.runOnMovedTag)
	lanes.Go(func() { repeatEvery(running, unfetchableInterval, func(int) { s.runUnfetchableJob() }) })
	for _, worker := range workers {
		startLane(deploymentKind, 20*time.Second, func(b *soakBuild, _ int) { s.runDeployment(b, worker) })
	}
}

// pushTwice pushes a change, and another when some of its builds have ended. That cancels the rest.
// The gateways' builds are later in the queue, so only a late push finds them running.
func (s *soak) pushTwice(peers []*oclustertest.Peer, round int) {
	var building sync.WaitGroup
	defer building.Wait()
	builds, ended := s.startBurst(&building, peers, 2*round+1)
	for range []int{burstSize / 10, burstSize * 6 / 10}[round%2] {
		<-ended
	}
	if i := slices.Index(builds, s.ledger.awaitLock()); i > 0 { // It must be cancelled before git goes on.
		builds[0], builds[i] = builds[i], builds[0]
	}
	for _, b := range builds {
		close(b.cancelled)
		<-time.After(10 * time.Millisecond) // so that cancellations meet the grants for the slots that they free
	}
	s.startBurst(&building, peers, 2*round+2)
}

// pushWithoutDownloads builds a change of the large repository on all bases of one worker. These builds can share a copy,
// which the downloads of a burst mostly prevent.
func (s *soak) pushWithoutDownloads(round int) {
	const firstPush = 1_000_000 // beyond those of the bursts
	push := firstPush + round
	source := s.pushChange(largeRepository, push)
	var building sync.WaitGroup
	defer building.Wait()
	for i := range compilers {
		building.Go(func() { s.runSpecOn(agedWorker, newCopyRecipe(compilerName(i), largeRepository, push), source) })
	}
}

// startBurst submits half of a push's builds through the gateways, and half directly, since only those have artifacts.
func (s *soak) startBurst(building *sync.WaitGroup, peers []*oclustertest.Peer, push int) (builds []*soakBuild, ended chan struct{}) {
	repository := smallRepository
	if push%largeShare == 0 {
		repository = largeRepository
	}
	source := s.pushChange(repository, push)
	ended = make(chan struct{}, burstSize)
	s.ledger.inBursts.Add(burstSize)
	for i := range burstSize {
		number := i / compilers
		kind := burstKinds[number%2]
		b := s.ledger.addBuild(kind, i%brokenShare == 5)
		b.archive = fmt.Sprint("package-", 5*push+number)
		r := newCopyRecipe(compilerName(i%compilers), repository, push)
		if number%toolsShare == 0 {
			r = newToolsRecipe(b, push, i%libraryVersions)
		}
		text := r.formatSpec(b)
		builds = append(builds, b)
		building.Go(func() {
			defer func() { ended <- struct{}{} }()
			defer s.ledger.inBursts.Add(-1)
			if kind == "gateway" {
				s.runThroughGateway(b, peers[i%len(peers)], oclustertest.Build{Pool: "p", Spec: text, Hint: r.image, Repository: source.Url, Commits: source.Commits})
				return
			}
			spec := newSpecJob(text, source)
			spec.CacheHint, spec.Pull = r.image, r.image == toolsImage
			s.runDirectly(b, "p", spec, s.readArtifact)
		})
	}
	return builds, ended
}

func newSpecJob(text string, source *pb.GitContext) *pb.JobSpec {
	return &pb.JobSpec{Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: text}}, Git: source, Artifacts: []string{"out"}}
}

func (s *soak) buildFirstChangeOn(worker, repository string) {
	s.runSpecOn(worker, newCopyRecipe(compilerName(0), repository, 0), s.firstChanges[repository])
}

// runSpecOn runs a build on a worker, ahead of any burst.
func (s *soak) runSpecOn(worker string, r recipe, source *pb.GitContext) {
	b := s.ledger.addBuild("spec", false)
	b.archive = "package-0"
	spec := newSpecJob(r.formatSpec(b), source)
	spec.Labels, spec.Urgent = []*pb.Label{{Name: "host", Value: worker}}, true
	s.runDirectly(b, "p", spec, s.readArtifact)
}

func (s *soak) runNarrowBuild(b *soakBuild) {
	b.archive = "package-0"
	r := newCopyRecipe(compilerName(0), smallRepository, 0)
	r.words, r.want = "$(cat /merged) $PLATFORM $(uname -m)", "0 0 1 linux/386 i686"
	spec := newSpecJob(r.formatSpec(b), s.firstChanges[smallRepository])
	spec.Pull = true
	s.runDirectly(b, "p386", spec, s.readArtifact)
}

func (s *soak) runDockerfile(b *soakBuild) {
	firstSteps := fmt.Sprintf("FROM %s:%s\nCOPY . /src/\nRUN head -c 6000000 /dev/zero >/objects && ", baseImage, compilerName(0))
	job := &pb.DockerJob{
		Dockerfile: &pb.DockerJob_Contents{Contents: firstSteps + b.finishScript("$(cat /src/main /src/change)", "00") + "\n"},
		Push:       pushRepository + ":" + b.name,
	}
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Docker{Docker: job}, Git: s.firstChanges[smallRepository]}
	s.runDirectly(b, "p", spec, func(ctx context.Context, _ uint64) (string, error) { return readPushedResult(ctx, job.Push) })
}

// runDeployment runs a job with a key. The kernel holds its lock for as long as any of its processes lives.
func (s *soak) runDeployment(b *soakBuild, worker string) {
	script := fmt.Sprintf("exec 9>%s; flock -n 9 || busybox wget -qO- %s/overlaps/%s; %s",
		deployLock, outsideURL, b.name, b.finishScript("deployed", "deployed"))
	spec := &pb.JobSpec{
		Kind:   &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"sh", "-c", script}}},
		Labels: []*pb.Label{{Name: "host", Value: worker}}, Artifacts: []string{"out"},
		Concurrency: &pb.Concurrency{Key: "deploy", Most: 1}, AtMostOnce: true, Urgent: true,
	}
	s.runDirectly(b, "p", spec, s.readArtifact)
}

// runUnfetchableJob submits a job whose address names a user that the git server does not know. The job goes from
// worker to worker, and must then fail. Its name keeps the cluster from comparing it with sound builds.
func (s *soak) runUnfetchableJob() {
	b := s.ledger.addBuild(unfetchableKind, false)
	source := s.firstChanges[smallRepository]
	spec := &pb.JobSpec{
		Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"sh", "-c", b.finishScript("fetched", "fetched")}}},
		Git:  &pb.GitContext{Url: strings.Replace(source.Url, "git@", "stranger@", 1), Commits: source.Commits},
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), soakBuildTimeout)
	defer cancel()
	reply, err := s.ci.Submit(ctx, &pb.SubmitRequest{Pool: "p", Spec: spec, About: &pb.JobAbout{Name: unfetchableKind}})
	if err != nil {
		s.fail("submit %s: %v", b.name, err)
		return
	}
	j, err := s.ci.Follow(ctx, &pb.WatchRequest{Id: reply.Job}, follower{})
	if err != nil {
		s.fail("follow %s, job %d: %v", b.name, reply.Job, err)
		return
	}
	s.ledger.judgeUnfetchableJob(b, j)
}
