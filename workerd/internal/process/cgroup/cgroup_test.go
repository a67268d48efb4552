//go:build linux

package cgroup

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// recorded maps the paths of cgroup files to contents that were recorded on a real machine.
type recorded map[string]string

func (r recorded) ReadFile(path string) ([]byte, error) {
	if text, ok := r[path]; ok {
		return []byte(text), nil
	}
	return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
}

// WriteFile writes only to files that exist, as the kernel's cgroup file system does.
func (r recorded) WriteFile(path string, text []byte) error {
	if _, ok := r[path]; !ok {
		return &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
	}
	if strings.HasSuffix(path, "cgroup.subtree_control") {
		// The kernel applies all of a write to this file, or none of it.
		for change := range strings.FieldsSeq(string(text)) {
			if !strings.Contains(r[root+"/cgroup.controllers"], change[1:]) {
				return &fs.PathError{Op: "write", Path: path, Err: fs.ErrNotExist}
			}
		}
		r[path] += string(text)
		return nil
	}
	if strings.HasSuffix(path, "cgroup.procs") { // A process that joins a group leaves its old group.
		for file, pids := range r {
			if strings.HasSuffix(file, "cgroup.procs") {
				r[file] = strings.Replace(pids, string(text)+"\n", "", 1)
			}
		}
		r[path] += string(text) + "\n"
		return nil
	}
	r[path] = string(text)
	return nil
}

// MkdirAll creates the files that the kernel would create in a new group.
func (r recorded) MkdirAll(path string) error {
	for file, text := range maps.Clone(r) {
		if name, ok := strings.CutPrefix(file, "new:"); ok && r["without"] != name {
			of, own, _ := strings.Cut(name, " ")
			if strings.HasPrefix(path, of) {
				r[path+"/"+own] = text
			}
		}
	}
	return nil
}

func (r recorded) Delegated(dir string) bool { return r[dir] == "delegated" }

func machineOf(version string) recorded {
	if version == "2" {
		return recorded{
			root + "/cgroup.controllers":          "cpuset cpu io memory hugetlb pids rdma misc\n",
			root + "/cgroup.subtree_control":      "",
			"new:" + root + " memory.max":         "max\n",
			"new:" + root + " memory.swap.max":    "max\n",
			"new:" + root + " pids.max":           "max\n",
			"new:" + root + " cpu.max":            "max 100000\n",
			"new:" + root + " memory.events":      "low 0\nhigh 0\nmax 0\noom 0\noom_kill 0\noom_group_kill 0\n",
			"new:" + root + " cgroup.procs":       "",
			root + "/killed/memory.events":        "low 0\nhigh 0\nmax 41\noom 2\noom_kill 1\noom_group_kill 0\n",
			root + "/killed/memory.stat":          "anon 1000\nfile 90200\nshmem 200\nanon_thp 0\ninactive_anon 7\n",
			root + "/killed/cgroup.procs":         "17\n4711\n",
			root + "/damaged/memory.events":       "low 0\n",
			root + "/short/buildkit/cgroup.procs": "",
		}
	}
	return recorded{
		"new:" + root + "/memory memory.limit_in_bytes":       "9223372036854771712\n",
		"new:" + root + "/memory memory.memsw.limit_in_bytes": "9223372036854771712\n",
		"new:" + root + "/memory memory.oom_control":          "oom_kill_disable 0\nunder_oom 0\noom_kill 0\n",
		"new:" + root + "/pids pids.max":                      "max\n",
		"new:" + root + "/pids cgroup.procs":                  "",
		"new:" + root + "/cpu cpu.cfs_period_us":              "100000\n",
		"new:" + root + "/cpu cpu.cfs_quota_us":               "-1\n",
		root + "/memory/killed/memory.oom_control":            "oom_kill_disable 0\nunder_oom 0\noom_kill 1\n",
		root + "/memory/killed/memory.stat":                   "cache 90200\nrss 1000\ntotal_cache 90200\ntotal_rss 1000\ntotal_rss_huge 0\ntotal_shmem 200\n",
		root + "/pids/killed/cgroup.procs":                    "17\n4711\n",
		root + "/memory/damaged/memory.oom_control":           "oom_kill_disable 0\n",
	}
}

// The recorded files of cgroup versions 1 and 2 give the same answers.
func TestAnswers(t *testing.T) {
	for _, version := range []string{"1", "2"} {
		g := In(machineOf(version))
		kills, err := g.Kills("killed")
		used, _, err2 := g.UsedMemory("killed")
		pids, err3 := g.Processes("killed")
		if err != nil || err2 != nil || err3 != nil || kills != 1 || used != 1200 || !slices.Equal(pids, []int{17, 4711}) {
			t.Errorf("version %s: %d kills, %d bytes, processes %v; %v, %v, %v", version, kills, used, pids, err, err2, err3)
		}
		if n, err := g.Kills("damaged"); err == nil {
			t.Errorf("version %s: %d kills of a damaged file", version, n)
		}
		if n, err := g.Kills("nosuch"); err == nil {
			t.Errorf("version %s: %d kills of no group", version, n)
		}
		if pids, err := g.Processes("nosuch"); err == nil {
			t.Errorf("version %s: processes %v of no group", version, pids)
		}
	}
}

func TestWatchLimitIgnoresTheLimitsOfSubgroups(t *testing.T) {
	t.Parallel()
	for local, want := range map[string]bool{"oom 0\n": false, "oom 1\n": true} {
		files := machineOf("2")
		wasExhausted := In(files).WatchLimit("job")
		files[root+"/job/memory.events"], files[root+"/job/memory.events.local"] = "oom 1\n", local
		if got := wasExhausted(); got != want {
			t.Errorf("with the local events %q, the group's limit was reached: %v", local, got)
		}
	}
}

func TestLimits(t *testing.T) {
	for version, want := range map[string]map[string]string{
		"1": {
			"/memory/new/memory.limit_in_bytes":       "1048576",
			"/memory/new/memory.memsw.limit_in_bytes": "3145728",
			"/pids/new/pids.max":                      "20",
			"/cpu/new/cpu.cfs_quota_us":               "150000",
		},
		"2": {
			"/new/memory.max":         "1048576",
			"/new/memory.swap.max":    "0",
			"/new/pids.max":           "20",
			"/new/cpu.max":            "150000 100000",
			"/cgroup.subtree_control": "+cpu+memory+pids",
		},
	} {
		files := machineOf(version)
		g := In(files)
		if err := g.Limit("new", Limits{CPUs: 1.5, Memory: 1 << 20, PIDs: 20}); err != nil {
			t.Errorf("version %s: %v", version, err)
		}
		for file, value := range want {
			if files[root+file] != value {
				t.Errorf("version %s: %s is %q, want %q", version, file, files[root+file], value)
			}
		}
		err := g.Limit("new", Limits{})
		for file, value := range want {
			if strings.Contains(file, "/new/") && files[root+file] == value {
				t.Errorf("version %s: the limit %s was taken back, and stays", version, file)
			}
		}
		if err != nil {
			t.Errorf("version %s: %v", version, err)
		}
	}
}

// A memory limit can be set even if the kernel does not account for swap.
func TestNoSwap(t *testing.T) {
	for version, file := range map[string]string{"1": "/memory memory.memsw.limit_in_bytes", "2": " memory.swap.max"} {
		files := machineOf(version)
		delete(files, "new:"+root+file)
		if err := In(files).Limit("new", Limits{Memory: 1 << 20}); err != nil {
			t.Errorf("version %s: %v", version, err)
		}
	}
}

// Setting a limit fails if its controller is missing. A controller is not needed if its limit is
// not set.
func TestMissingController(t *testing.T) {
	files := machineOf("2")
	delete(files, "new:"+root+" memory.max")
	delete(files, "new:"+root+" memory.swap.max")
	files[root+"/cgroup.controllers"] = "cpu pids\n"
	g := In(files)
	if err := g.Limit("new", Limits{PIDs: 5}); err != nil {
		t.Error(err)
	}
	if on := files[root+"/cgroup.subtree_control"]; on != "+cpu+pids" {
		t.Errorf("enabled are %q", on)
	}
	if err := g.Limit("new", Limits{Memory: 5}); err == nil || !strings.Contains(err.Error(), "weir worker check") {
		t.Errorf("a limit on memory without its controller: %v", err)
	}
}

// A service gets its own groups below the one that systemd has delegated to it.
func TestHome(t *testing.T) {
	files := machineOf("2")
	files["/proc/self/cgroup"] = "0::/system.slice/weir.service\n"
	files[root+"/system.slice/weir.service/cgroup.procs"] = "17\n4711\n"
	g := In(files)
	if home, err := g.Home(); home != "" || err != nil {
		t.Errorf("where nothing is delegated: %q, %v", home, err)
	}
	files[root+"/system.slice/weir.service"] = "delegated"
	for _, own := range []string{"", "/worker"} { // In the second round, the process has already moved to the subgroup.
		files["/proc/self/cgroup"] = "0::/system.slice/weir.service" + own + "\n"
		if home, err := g.Home(); home != "/system.slice/weir.service" || err != nil {
			t.Errorf("in a service, %q: %q, %v", own, home, err)
		}
	}
	if pids, err := g.Processes("system.slice/weir.service/worker"); !slices.Equal(pids, []int{17, 4711}) || err != nil {
		t.Errorf("moved are %v, %v", pids, err)
	}
	files["/proc/self/cgroup"] = "0::/\n"
	if home, err := g.Home(); strings.Trim(home, "/") != "" || err != nil || files[root+"/worker/cgroup.procs"] != "" {
		t.Errorf("in the root: %q, %v, moved are %q", home, err, files[root+"/worker/cgroup.procs"])
	}
	files[root+"/cgroup.type"], files[root+"/cgroup.procs"] = "domain\n", "5\n"
	if home, err := g.Home(); strings.Trim(home, "/") != "" || err != nil || files[root+"/worker/cgroup.procs"] != "5\n" {
		t.Errorf("in a container: %q, %v, moved are %q", home, err, files[root+"/worker/cgroup.procs"])
	}
	if home, err := In(machineOf("1")).Home(); home != "" || err != nil {
		t.Errorf("version 1: %q, %v", home, err)
	}
}

// On the real machine, groups can be given limits, and processes can be started in them.
func TestHere(t *testing.T) {
	testenv.NeedRoot(t)
	g := Here()
	home, err := g.Home()
	testenv.Must(t, err)
	prefix := filepath.Join(home, "weir-test-of-cgroups-")
	group := prefix + strconv.Itoa(os.Getpid())
	t.Cleanup(func() {
		if err := g.Sweep(prefix); err != nil {
			t.Error(err)
		}
		if _, err := g.Processes(group); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the group is left: %v", err)
		}
	})
	for _, memory := range []int64{32 << 20, 0, 128 << 20, 64 << 20} {
		// Raise, lower and remove the memory limit; the swap limit changes with it.
		testenv.Must(t, g.Limit(group, Limits{CPUs: 1, Memory: memory, PIDs: 2}))
	}
	kills, err := g.Kills(group)
	used, _, err2 := g.UsedMemory(group)
	pids, err3 := g.Processes(group)
	if err != nil || err2 != nil || err3 != nil || kills != 0 || used != 0 || len(pids) != 0 {
		t.Errorf("%d, %d, %v; %v, %v, %v", kills, used, pids, err, err2, err3)
	}
	cmd := exec.Command("/bin/sh", "-c", "read x; ((true) && echo three; true); true")
	in, err := cmd.StdinPipe()
	testenv.Must(t, err)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &out, &out, &syscall.SysProcAttr{}
	if _, err := g.Start(group, cmd.SysProcAttr, func() (int, error) { return 0, cmd.Start() }); err != nil {
		t.Fatal(err)
	}
	if pids, err := g.Processes(group); err != nil || !slices.Equal(pids, []int{cmd.Process.Pid}) {
		t.Errorf("in the group are %v, %v, not %d alone", pids, err, cmd.Process.Pid)
	}
	_ = in.Close()
	if err := cmd.Wait(); err != nil || !strings.Contains(out.String(), "fork") {
		t.Errorf("three processes of two: %v, %s", err, &out)
	}
}
