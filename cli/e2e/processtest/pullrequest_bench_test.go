//go:build linux

package processtest

import (
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/enginetest"
)

var (
	benchRepository = flag.String("repository", "", "`path` of a git repository for BenchmarkPullRequest (default: a generated one)")
	benchPackages   = flag.Int("packages", 18_700, "`number` of packages in the generated repository; the default gives 42,000 inodes")
	benchBases      = flag.Int("bases", 61, "`number` of bases onto which a pull request is copied")
)

// BenchmarkPullRequest measures the CPU time of a worker and its children for the jobs of opam-repo-ci. Each job merges
// a pull request of one file, copies the tree onto a base, and runs a trivial step.
func BenchmarkPullRequest(b *testing.B) {
	const slots, jobsPerBase = 32, 3
	testenv.NeedRoot(b)
	p := startPullRequestBench(b, slots)
	for b.Loop() {
		pull := p.proposeChange()
		first := p.measure(func() { p.awaitJob(p.startJob(pull, 0, 0)) })
		b.ReportMetric(p.measure(func() { p.awaitJob(p.startJob(pull, 1, 0)) }), "other-base-cpu-s")
		b.ReportMetric(p.measure(func() { p.awaitJob(p.startJob(pull, 1, 1)) }), "cached-cpu-s")
		b.ReportMetric(first+p.measureRemoval(), "new-cpu-s")

		pull = p.proposeChange()
		whole := p.measure(func() {
			var jobs []uint64
			for i := range *benchBases * jobsPerBase {
				jobs = append(jobs, p.startJob(pull, i/jobsPerBase, i%jobsPerBase))
			}
			for _, job := range jobs {
				p.awaitJob(job)
			}
		})
		b.ReportMetric(whole+p.measureRemoval(), "whole-cpu-s")
	}
	b.ReportMetric(p.readPeakMegabytes(), "worker-MB")
}

type pullRequestBench struct {
	weirtest.Fixture
	worker          *local.Process
	ci              *client.Client
	repository, url string
	proposals       int
}

// startPullRequestBench starts a worker that has the repository's clone and all bases.
func startPullRequestBench(b *testing.B, slots int) *pullRequestBench {
	p := &pullRequestBench{Fixture: weirtest.Start(b, local.Config{Nodes: 1})}
	p.RunAsAdmin("pool", "create", "p", "--lease-ttl", "10m", "--worker-cap", "worker.cap")
	p.RunAsAdmin("client", "add", "ci", "--file", "ci.cap")
	p.ci, p.repository = p.DialFile(p.Path("ci.cap")), p.Path("git", "index.git")
	p.worker = p.StartHostWorker(nil, "w", p.Path("worker.cap"), "--slots", fmt.Sprint(slots), "--allow-obuilder", "--health-check", "0",
		"--work-dir", p.Path("work"), "--registry-mirror", "docker.io=http://"+enginetest.ServeBusybox(b))
	if *benchRepository != "" {
		weirtest.RunGit(b, p.Path(), "clone", "--quiet", "--bare", "--single-branch", *benchRepository, p.repository)
	} else {
		p.generateRepository()
	}
	server := httptest.NewServer(weirtest.GitHandler(b, p.Path("git")))
	b.Cleanup(server.Close)
	p.url = server.URL + "/index.git"
	for base := range max(2, *benchBases) {
		p.awaitJob(p.submitSpec(describeBase(base), nil))
	}
	p.awaitJob(p.startJob(p.proposeChange(), 0, 0))
	p.measureRemoval()
	return p
}

func describeBase(base int) string {
	return fmt.Sprintf(`(from busybox) (shell /bin/sh -c) (run (shell "echo %d >/base"))`, base)
}

// generateRepository makes two commits of a tree in which each version of a package has a directory with one file.
func (p *pullRequestBench) generateRepository() {
	const versions = 4
	weirtest.RunGit(p, p.Path(), "init", "--quiet", "--bare", "--initial-branch=main", p.repository)
	var files strings.Builder
	for i := range *benchPackages {
		files.WriteString(formatFile(fmt.Sprintf("packages/p%d/p%[1]d.%d/opam", i/versions, i%versions), strings.Repeat(fmt.Sprintln("line of", i), 80)))
	}
	p.importCommit("main", "", files.String()+formatFile(".gitattributes", "opam text eol=lf\n"))
	p.importCommit("main", "HEAD", formatFile("README", "packages\n"))
}

func formatFile(path, content string) string {
	return fmt.Sprintf("M 644 inline %s\ndata %d\n%s\n", path, len(content), content)
}

func (p *pullRequestBench) importCommit(branch, parent, files string) string {
	if parent != "" {
		files = "from " + weirtest.RunGit(p, p.repository, "rev-parse", parent) + "\n" + files
	}
	cmd := exec.Command("git", "-C", p.repository, "fast-import", "--quiet")
	cmd.Stdin = strings.NewReader("commit refs/heads/" + branch + "\ncommitter weir <weir@localhost> 1700000000 +0000\ndata 0\n" + files)
	weirtest.MustRun(p, cmd)
	return weirtest.RunGit(p, p.repository, "rev-parse", branch)
}

// proposeChange returns a new commit that needs a real merge.
func (p *pullRequestBench) proposeChange() string {
	p.proposals++
	name := fmt.Sprint("proposed", p.proposals)
	return p.importCommit(name, "HEAD~1", formatFile("packages/"+name+"/"+name+".1/opam", "new\n"))
}

func (p *pullRequestBench) startJob(pull string, base, variant int) uint64 {
	steps := fmt.Sprintf(`%s (user (uid 1000) (gid 1000)) (copy (src .) (dst /index/)) (run (shell "ls /index/packages/proposed* # %d"))`, describeBase(base), variant)
	return p.submitSpec(steps, &pb.GitContext{Url: p.url, Commits: []string{weirtest.RunGit(p, p.repository, "rev-parse", "HEAD"), pull}})
}

func (p *pullRequestBench) submitSpec(steps string, source *pb.GitContext) uint64 {
	spec := &pb.JobSpec{Git: source, Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "(" + steps + ")"}}}
	submitted, err := p.ci.Submit(p.Context(), &pb.SubmitRequest{Pool: "p", Spec: spec})
	p.Must(err)
	return submitted.Job
}

func (p *pullRequestBench) awaitJob(id uint64) {
	job, err := p.ci.Follow(p.Context(), &pb.WatchRequest{Id: id}, silentFollower{})
	p.Must(err)
	if job.GetOutcome().GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		p.Fatalf("job %d has ended with %v", id, job.GetOutcome())
	}
}

type silentFollower struct{}

func (silentFollower) Event(*pb.JobEvent) error { return nil }
func (silentFollower) Log(*pb.LogData) error    { return nil }

// measure returns the worker's CPU seconds for some work, and for the deletions that it has begun.
func (p *pullRequestBench) measure(work func()) float64 {
	before := p.readCPUSeconds()
	work()
	p.awaitWorkDir(isKeptCheckout)
	return p.readCPUSeconds() - before
}

func isKeptCheckout(name string) bool { return strings.HasPrefix(name, "attempt-0") }

// measureRemoval waits until the worker has deleted the checkouts that it keeps for later jobs. It returns the
// CPU seconds for that, without the idle time before.
func (p *pullRequestBench) measureRemoval() float64 {
	before, hasBegun := p.readCPUSeconds(), false
	p.awaitWorkDir(func(name string) bool {
		hasBegun = hasBegun || !isKeptCheckout(name)
		if !hasBegun {
			before = p.readCPUSeconds()
		}
		return false
	})
	return p.readCPUSeconds() - before
}

func (p *pullRequestBench) readCPUSeconds() float64 {
	return sumCPUSeconds(p, map[*local.Process]string{p.worker: "worker"})["worker"]
}

func (p *pullRequestBench) awaitWorkDir(mayStay func(name string) bool) {
	deadline := time.Now().Add(10 * time.Minute)
	for range time.Tick(20 * time.Millisecond) {
		entries, err := os.ReadDir(p.Path("work", "obuilder"))
		p.Must(err)
		if !slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !mayStay(e.Name()) }) {
			return
		}
		if time.Now().After(deadline) {
			p.Fatalf("the worker keeps %v", entries)
		}
	}
}

func (p *pullRequestBench) readPeakMegabytes() float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.worker.Pid()))
	p.Must(err)
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	kibibytes, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
	p.Must(err)
	return kibibytes * 1024 / 1e6
}
