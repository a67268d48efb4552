//go:build linux

package machine

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

func TestMain(m *testing.M) {
	supervise.Main()
	os.Exit(m.Run())
}

func runCheck(t *testing.T, c Config) (parts map[string]Part, cannot map[string][]string) {
	t.Helper()
	testenv.Slow(t, "makes namespaces or mounts")
	t.Setenv("DOCKER_HOST", "unix://"+filepath.Join(t.TempDir(), "none"))
	c.Dir = filepath.Join(t.TempDir(), "not", "there")
	r, err := Check(t.Context(), c)
	testenv.Must(t, err)
	if left, err := os.ReadDir(filepath.Dir(filepath.Dir(c.Dir))); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	parts, cannot = map[string]Part{}, map[string][]string{}
	for _, p := range r.Parts {
		parts[p.Name] = p
		if p.OK != (p.Fix == "") || p.Says == "" {
			t.Errorf("%+v", p)
		}
	}
	for _, k := range r.Kinds {
		cannot[k.Name] = k.Missing
	}
	return parts, cannot
}

// A machine with all parts can run all jobs.
func TestCheckWithAllParts(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	d := dockertest.StartBuildKit(t, "127.0.0.1:1")
	t.Setenv("PATH", d.Bin+":"+os.Getenv("PATH"))
	parts, cannot := runCheck(t, Config{BuildkitAddr: d.Addr})
	for kind, missing := range cannot {
		if len(missing) > 0 {
			t.Errorf("%s: %v are missing\n%+v", kind, missing, parts)
		}
	}
	if p := parts["buildkit"]; !strings.Contains(p.Warning, "--oci-worker-net=bridge") {
		t.Errorf("no warning about the network of steps: %+v", p)
	}
	if p := parts["git"]; !strings.HasPrefix(p.Says, "git version 2.") {
		t.Errorf("%+v", p)
	}
}

// A buildctl from before 0.13 is refused, because it cannot report a build's progress as JSON.
func TestOldBuildKit(t *testing.T) {
	testenv.NeedRoot(t)
	d := dockertest.StartBuildKit(t, "127.0.0.1:1")
	bin := t.TempDir()
	script := "#!/bin/sh\n" + filepath.Join(d.Bin, "buildctl") + " \"$@\" | sed 's/, rawjson//'\n"
	testenv.Must(t, os.WriteFile(filepath.Join(bin, "buildctl"), []byte(script), 0o755))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	parts, _ := runCheck(t, Config{BuildkitAddr: d.Addr})
	if p := parts["buildkit"]; p.OK || !strings.Contains(p.Says, "install BuildKit 0.13 or later") {
		t.Errorf("%+v", p)
	}
}

// On a machine without the needed programs, the check says what to install, and which kinds of job
// cannot run.
func TestCheckWithoutPrograms(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	parts, cannot := runCheck(t, Config{BuildkitAddr: "unix:///nosuch", MinFree: 1 << 60})
	for part, fix := range map[string]string{
		"git": "install git", "runc": "install runc", "buildkit": "install buildctl", "docker": "install docker.io", "disk": "free disk space",
	} {
		if p := parts[part]; p.OK || !strings.Contains(p.Fix, fix) {
			t.Errorf("%+v, want %q", p, fix)
		}
	}
	if got := cannot["docker"]; !slices.Equal(got, []string{"git", "disk", "buildkit or docker"}) {
		t.Errorf("Docker jobs miss %v", got)
	}
	if got := cannot["command"]; !slices.Equal(got, []string{"git", "disk"}) {
		t.Errorf("command jobs miss %v", got)
	}
}

func TestCheckProbesOnlyNamedKinds(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	testenv.Need(t, "docker", "docker.io")
	var calls atomic.Int64
	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		http.NotFound(w, r)
	}))
	defer daemon.Close()
	t.Setenv("DOCKER_HOST", "tcp://"+daemon.Listener.Addr().String())
	for _, kinds := range [][]string{{"command", "sandbox", "obuilder"}, {"docker"}} {
		r, err := Check(t.Context(), Config{Dir: t.TempDir(), BuildkitAddr: "unix://" + filepath.Join(t.TempDir(), "none"), Kinds: kinds})
		testenv.Must(t, err)
		want := kinds[0] == "docker"
		hasPart := slices.ContainsFunc(r.Parts, func(p Part) bool { return p.Name == "docker" || p.Name == "buildkit" })
		if (calls.Load() > 0) != want || hasPart != want || len(r.Kinds) != len(kinds) || (len(r.Protections) == 0) != want {
			t.Errorf("%v: %d calls to Docker, and the report is %+v", kinds, calls.Load(), r)
		}
	}
}

func TestWorkingNetworksFollowKinds(t *testing.T) {
	for want, r := range map[jobkind.Features]*Report{
		jobkind.PrivateNetwork | jobkind.Services: {Kinds: []Kind{{Name: "sandbox"}}},
		jobkind.PrivateNetwork:                    {Kinds: []Kind{{Name: "command"}, {Name: "sandbox", Missing: []string{"runc"}}}},
		0: {
			Kinds:   []Kind{{Name: "sandbox"}},
			Missing: map[jobkind.Features]string{jobkind.PrivateNetwork: "no slirp4netns"},
		},
	} {
		if got := findWorkingNetworks(r); got != want {
			t.Errorf("%+v: got %v", r, got)
		}
	}
}

// recordedFiles holds cgroup files that were recorded on another machine.
type recordedFiles struct {
	cgroup.Files // nil, since only ReadFile is called
	files        map[string]string
}

func (r recordedFiles) ReadFile(file string) ([]byte, error) {
	if text, ok := r.files[file]; ok {
		return []byte(text), nil
	}
	return nil, &fs.PathError{Op: "open", Path: file, Err: fs.ErrNotExist}
}

// The check handles recorded files of both versions of cgroups.
func TestCgroups(t *testing.T) {
	v1 := `30 25 0:26 / /sys/fs/cgroup/cpu rw,nosuid shared:8 - cgroup cgroup rw,cpu
31 25 0:27 / /sys/fs/cgroup/memory rw,nosuid - cgroup cgroup rw,memory
32 25 0:28 / /sys/fs/cgroup/pids rw - cgroup cgroup rw,pids
33 25 0:29 / /elsewhere rw - tmpfs tmpfs rw
`
	for name, c := range map[string]struct {
		files map[string]string
		says  string
		fix   string
	}{
		"v2":            {map[string]string{"/sys/fs/cgroup/cgroup.controllers": "cpuset cpu io memory pids\n"}, "version 2 with cpu, memory, pids", ""},
		"v2, no memory": {map[string]string{"/sys/fs/cgroup/cgroup.controllers": "cpu pids\n"}, "version 2 without memory", "cgroup_enable=memory"},
		"v1, read-only": {map[string]string{"/proc/self/mountinfo": strings.Replace(v1, "memory rw,", "memory ro,", 1)}, "read-only", "privileged"},
		"v2, read-only": {map[string]string{"/sys/fs/cgroup/cgroup.controllers": "cpu memory pids\n",
			"/proc/self/mountinfo": "30 25 0:26 / /sys/fs/cgroup ro,nosuid - cgroup2 cgroup rw\n"}, "read-only", "privileged"},
		"v2, nothing":    {map[string]string{"/sys/fs/cgroup/cgroup.controllers": "\n"}, "no controllers", "mount -t cgroup2"},
		"v1":             {map[string]string{"/proc/self/mountinfo": v1}, "version 1 with cpu, memory, pids", ""},
		"v1, joined":     {map[string]string{"/proc/self/mountinfo": strings.Replace(v1, "rw,cpu\n", "rw,cpu,cpuacct\n", 1)}, "version 1 with", ""},
		"v1, no pids":    {map[string]string{"/proc/self/mountinfo": strings.Replace(v1, "pids", "net_cls", 2)}, "version 1 without pids", "enable"},
		"v1 elsewhere":   {map[string]string{"/proc/self/mountinfo": strings.ReplaceAll(v1, "/sys/fs/cgroup", "/cg")}, "no controllers", "mount"},
		"nothing at all": {nil, "not exist", "mount /proc"},
	} {
		p := checkControllers(recordedFiles{files: c.files})
		if !strings.Contains(p.Says, c.says) || !strings.Contains(p.Fix, c.fix) || p.OK != (c.fix == "") {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

// If the state directory cannot be created, the report says so and still covers the other parts.
func TestCheckWithUnwritableStateDir(t *testing.T) {
	r, err := Check(t.Context(), Config{Dir: "/proc/weir/state", Kinds: []string{"command"}})
	testenv.Must(t, err)
	for _, p := range r.Parts {
		if (p.Name == "disk" && (p.OK || !strings.Contains(p.Fix, "--state-dir"))) || (p.Name == "processes" && !p.OK) {
			t.Errorf("%+v", p)
		}
	}
}

func TestLimitsAreMissingWithoutCgroups(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	k := &checker{scratch: t.TempDir()}
	if got := k.findMissingFeatures(t.Context(), []Part{{Name: "root", OK: true}, {Name: "cgroups"}}); got[jobkind.Limits] != "missing: cgroups" {
		t.Errorf("got %v", got)
	}
}
