//go:build linux

package processtest

import (
	"crypto/rand"
	"flag"
	"fmt"
	"io/fs"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

var (
	benchRepository = flag.String("repository", "", "`path` of a git repository for BenchmarkPullRequest (default: a generated one)")
	benchPackages   = flag.Int("packages", 18_700, "`number` of packages in the generated repository; the default gives 42,000 inodes")
)

const jobsPerBase = 3

// BenchmarkPullRequest measures the CPU time of a worker and its descendants for the jobs of opam-repo-ci. Each job merges
// a pull request of one file, copies the tree onto a base, and runs a trivial step with a download cache.
func BenchmarkPullRequest(b *testing.B) {
	const slots, bases = 32, 60
	testenv.NeedRoot(b)
	p := startPullRequests(b, *benchPackages)
	p.startWorker(p.Binary, slots)
	p.buildBases(bases)
	p.awaitJob(p.startJob(p.proposeChange(), 0, "true")) // for the clone
	p.measureRemoval()

	for _, load := range []struct {
		name           string
		jobs           int
		downloadsEvery int // 0: no job adds to the cache
	}{
		{"one-job", 1, 0},
		{"8-bases", 8 * jobsPerBase, 0},
		{"60-bases", bases * jobsPerBase, 0},
		{"downloads", bases * jobsPerBase, 10},
	} {
		b.Run(load.name, func(b *testing.B) {
			p := *p
			p.TB = b
			for b.Loop() {
				pull, old := p.proposeChange(), p.listTrees()
				seconds := p.measure(func() { p.runJobs(pull, load.jobs, load.downloadsEvery) })
				bytes, _ := p.measureSpace(old)
				b.ReportMetric(seconds+p.measureRemoval(), "cpu-s")
				b.ReportMetric(float64(bytes)/1e6, "disk-MB")
			}
			b.ReportMetric(p.readPeakMegabytes(), "worker-MB")
		})
	}
}

// pullRequests is a cluster with one worker that builds pull requests of a package repository.
type pullRequests struct {
	weirtest.Fixture
	worker                    *local.Process
	ci                        *client.Client
	repository, url, registry string
}

// startPullRequests starts all but the worker.
func startPullRequests(t testing.TB, packages int) *pullRequests {
	p := &pullRequests{Fixture: weirtest.Start(t, local.Config{Nodes: 1}), registry: enginetest.ServeBusybox(t)}
	p.RunAsAdmin("pool", "create", "p", "--lease-ttl", "10m", "--worker-cap", "worker.cap")
	p.RunAsAdmin("client", "add", "ci", "--file", "ci.cap")
	p.ci, p.repository = p.DialFile(p.Path("ci.cap")), p.Path("git", "index.git")
	if *benchRepository != "" {
		weirtest.RunGit(t, p.Path(), "clone", "--quiet", "--bare", "--single-branch", *benchRepository, p.repository)
	} else {
		p.generateRepository(packages)
	}
	server := httptest.NewServer(weirtest.GitHandler(t, p.Path("git")))
	t.Cleanup(server.Close)
	p.url = server.URL + "/index.git"
	return p
}

// startWorker starts a program as the worker, after it has stopped the previous one.
func (p *pullRequests) startWorker(program string, slots int) {
	if p.worker != nil {
		p.Must(p.worker.Stop())
	}
	own := p.Binary
	p.Binary = program
	defer func() { p.Binary = own }()
	p.worker = p.StartHostWorker(nil, "w", p.Path("worker.cap"), "--slots", fmt.Sprint(slots), "--allow-obuilder", "--health-check", "0",
		"--work-dir", p.Path("work"), "--registry-mirror", "docker.io=http://"+p.registry)
}

// describeBase returns the steps before the copy. As in opam's images, a user's home has an old checkout, which is removed.
func describeBase(base int) string {
	return fmt.Sprintf(`(from busybox) (shell /bin/sh -ec)
		(run (shell "mkdir -p /home/opam/opam-repository/packages; cd /home/opam/opam-repository/packages; mkdir $(seq 1000); chown -R 1000:1000 /home/opam"))
		(run (shell "echo %d >/base"))
		(user (uid 1000) (gid 1000)) (workdir /home/opam)
		(run (shell "rm -rf opam-repository/"))`, base)
}

func runWithDownloads(command string) string {
	return fmt.Sprintf(`(run (cache (opam-archives (target /home/opam/download-cache))) (shell %q))`, command)
}

// buildBases gives the worker all bases, and fills the download cache.
func (p *pullRequests) buildBases(count int) {
	for base := range count {
		p.awaitJob(p.submitSpec(describeBase(base), nil))
	}
	p.awaitJob(p.submitSpec(describeBase(0)+runWithDownloads("for i in $(seq 200); do echo $i >download-cache/$i; done"), nil))
}

// runJobs submits the jobs of a pull request at once, and waits for them.
func (p *pullRequests) runJobs(pull string, count, downloadsEvery int) {
	var jobs []uint64
	for i := range count {
		command := fmt.Sprint("cat download-cache/", i+1)
		if downloadsEvery > 0 && i%downloadsEvery == 0 {
			command += fmt.Sprintf(" >download-cache/%s-%d", pull, i)
		}
		jobs = append(jobs, p.startJob(pull, i/jobsPerBase, command))
	}
	for _, job := range jobs {
		p.awaitJob(job)
	}
}

// generateRepository makes two commits of a tree in which each version of a package has a directory with one file.
func (p *pullRequests) generateRepository(packages int) {
	const versions = 4
	weirtest.RunGit(p, p.Path(), "init", "--quiet", "--bare", "--initial-branch=main", p.repository)
	var files strings.Builder
	for i := range packages {
		files.WriteString(formatFile(fmt.Sprintf("packages/p%d/p%[1]d.%d/opam", i/versions, i%versions), strings.Repeat(fmt.Sprintln("line of", i), 80)))
	}
	p.importCommit("main", "", files.String()+formatFile(".gitattributes", "opam text eol=lf\n"))
	p.importCommit("main", "HEAD", formatFile("README", "packages\n"))
}

func formatFile(path, content string) string {
	return fmt.Sprintf("M 644 inline %s\ndata %d\n%s\n", path, len(content), content)
}

func (p *pullRequests) importCommit(branch, parent, files string) string {
	if parent != "" {
		files = "from " + weirtest.RunGit(p, p.repository, "rev-parse", parent) + "\n" + files
	}
	cmd := exec.Command("git", "-C", p.repository, "fast-import", "--quiet")
	cmd.Stdin = strings.NewReader("commit refs/heads/" + branch + "\ncommitter weir <weir@localhost> 1700000000 +0000\ndata 0\n" + files)
	weirtest.MustRun(p, cmd)
	return weirtest.RunGit(p, p.repository, "rev-parse", branch)
}

// proposeChange returns a new commit that needs a real merge.
func (p *pullRequests) proposeChange() string {
	name := "proposed" + strings.ToLower(rand.Text())
	return p.importCommit(name, "HEAD~1", formatFile("packages/"+name+"/"+name+".1/opam", "new\n"))
}

func (p *pullRequests) startJob(pull string, base int, command string) uint64 {
	steps := describeBase(base) + "(copy (src .) (dst opam-repository/))" + runWithDownloads("ls opam-repository/packages/proposed*; "+command)
	return p.submitSpec(steps, &pb.GitContext{Url: p.url, Commits: []string{weirtest.RunGit(p, p.repository, "rev-parse", "HEAD"), pull}})
}

func (p *pullRequests) submitSpec(steps string, source *pb.GitContext) uint64 {
	spec := &pb.JobSpec{Git: source, Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "(" + steps + ")"}}}
	submitted, err := p.ci.Submit(p.Context(), &pb.SubmitRequest{Pool: "p", Spec: spec})
	p.Must(err)
	return submitted.Job
}

func (p *pullRequests) awaitJob(id uint64) {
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
func (p *pullRequests) measure(work func()) float64 {
	before := p.readCPUSeconds()
	work()
	p.awaitWorkDir(isKeptCheckout)
	return p.readCPUSeconds() - before
}

func isKeptCheckout(name string) bool { return strings.HasPrefix(name, "attempt-0") }

// measureRemoval waits until the worker has deleted the checkouts that it keeps for later jobs. It returns the
// CPU seconds for that, without the idle time before.
func (p *pullRequests) measureRemoval() float64 {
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

// readCPUSeconds adds up the worker and its living descendants, each with its ended children. git runs below a
// supervisor that the worker keeps for the next command, so the worker's own count lacks it.
func (p *pullRequests) readCPUSeconds() (seconds float64) {
	for pids := []int{p.worker.Pid()}; len(pids) > 0; pids = pids[1:] {
		own, _ := readProcessCPUSeconds(pids[0]) // a process that has ended counts with its parent
		seconds += own
		lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pids[0]))
		p.Must(err)
		for _, list := range lists {
			children, _ := os.ReadFile(list) // the thread may have ended
			for child := range strings.FieldsSeq(string(children)) {
				pid, err := strconv.Atoi(child)
				p.Must(err)
				pids = append(pids, pid)
			}
		}
	}
	return seconds
}

// listTrees returns the directories of the worker's results.
func (p *pullRequests) listTrees() []string {
	trees, err := filepath.Glob(filepath.Join(p.WorkerDir("w"), "state/obuilder/store/trees/*"))
	p.Must(err)
	return trees
}

// measureSpace returns what the worker's checkouts and new results take on the disk.
func (p *pullRequests) measureSpace(oldTrees []string) (bytes int64, inodes int) {
	trees := slices.DeleteFunc(p.listTrees(), func(tree string) bool { return slices.Contains(oldTrees, tree) })
	for _, dir := range slices.Concat([]string{p.Path("work", "obuilder")}, trees) {
		p.Must(filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil {
				bytes += osfile.SpaceOf(info)
				inodes++
			}
			return err
		}))
	}
	return bytes, inodes
}

func (p *pullRequests) awaitWorkDir(mayStay func(name string) bool) {
	deadline := time.Now().Add(10 * time.Minute)
	for range time.Tick(200 * time.Millisecond) {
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

func (p *pullRequests) readPeakMegabytes() float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.worker.Pid()))
	p.Must(err)
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	kibibytes, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
	p.Must(err)
	return kibibytes * 1024 / 1e6
}
