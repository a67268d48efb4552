//go:build linux

package citest

import (
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

var (
	replayed      = flag.String("repository", "../../..", "the repository whose last commits BenchmarkFreshRunners replays")
	replayCommits = flag.Int("commits", 50, "how many commits follow the first")
	roundTrip     = flag.Duration("round-trip", 0, "between a runner and the nodes")
	megabits      = flag.Int("mbit", 0, "a runner's bandwidth for sending; 0: no limit")
)

// BenchmarkFreshRunners builds each commit from a fresh runner, in turn with this checkout and with the last release.
func BenchmarkFreshRunners(b *testing.B) {
	repository, err := filepath.Abs(*replayed)
	testenv.Must(b, err)
	commits := strings.Fields(weirtest.RunGit(b, repository, "rev-list", "--first-parent", "--reverse", "-n", strconv.Itoa(*replayCommits+1), "HEAD"))
	names := []string{"now", "last release"}
	var clusters []*meteredCluster
	for _, binary := range []string{weirtest.Program(b), weirtest.ReleasedProgram(b)} {
		m := startMeteredCluster(b, local.Config{Binary: binary}, *roundTrip)
		m.sent.SetRate(*megabits * 1e6 / 8)
		clusters = append(clusters, m)
	}
	replay := func(what string, commits []string) {
		costs := make([]replayCost, len(clusters))
		for _, commit := range commits {
			home := checkOutCommit(b, repository, commit)
			for i, m := range clusters {
				m.addBuildCost(&costs[i], home)
			}
			testenv.Must(b, os.RemoveAll(home))
		}
		count := float64(len(commits))
		mean := func(bytes int64) float64 { return float64(bytes) / 1e6 / count }
		for i, c := range costs {
			b.Logf("%s, %s: sent %.2f MB, stored %.2f MB, downloaded %.2f MB, %.2f s, client's memory %.0f MB",
				what, names[i], mean(c.sent), mean(c.stored), mean(c.downloaded), c.took.Seconds()/count, mean(c.memory))
		}
	}
	replay("first commit", commits[:1])
	if len(commits) > 1 {
		replay("later commits", commits[1:])
		b.Logf("later commits, git fetch: %d bytes", measureFetches(b, repository, commits)/(len(commits)-1))
	}
}

// replayCost holds sums over builds. All numbers but took are bytes.
type replayCost struct {
	sent, stored, downloaded, memory int64
	took                             time.Duration
}

func (m *meteredCluster) addBuildCost(c *replayCost, home string) {
	m.Must(os.RemoveAll(filepath.Join(home, "weir")))
	sent, stored, downloaded := m.sent.Sent(), m.measureStored(), m.downloaded.Sent()
	build := m.newBuild(home, "ci", "git rev-parse HEAD")
	began := time.Now()
	weirtest.MustRun(m.TB, build)
	c.took += time.Since(began)
	c.memory += int64(build.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) << 10
	c.sent += m.sent.Sent() - sent
	c.stored += m.measureStored() - stored
	c.downloaded += m.downloaded.Sent() - downloaded
}

// measureStored returns the size of the first node's files.
func (m *meteredCluster) measureStored() (bytes int64) {
	m.Must(filepath.Walk(filepath.Join(m.Nodes[0].DataDir(), "files"), func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() { // temporary files come and go
			bytes += info.Size()
		}
		return nil
	}))
	return bytes
}

// measureFetches returns the size of the packs that take a kept clone from each commit to the next.
func measureFetches(b *testing.B, repository string, commits []string) (bytes int) {
	for i, commit := range commits[1:] {
		cmd := exec.Command("git", "-C", repository, "pack-objects", "--revs", "--thin", "--stdout", "-q")
		cmd.Stdin = strings.NewReader(commit + "\n^" + commits[i] + "\n")
		bytes += len(weirtest.MustRun(b, cmd))
	}
	return bytes
}
