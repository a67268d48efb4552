//go:build linux

package labels

import (
	"fmt"
	"io/fs"
	"runtime"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

func listed(labels []*pb.Label) string {
	var all []string
	for _, l := range labels {
		all = append(all, l.Name+"="+l.Value)
	}
	return strings.Join(all, " ")
}

// The operator's labels override detected ones, and are kept first if there are too many labels.
func TestGivenLabelsWin(t *testing.T) {
	found := []*pb.Label{{Name: "os", Value: "linux"}, {Name: "arch", Value: "amd64"}, {Name: "userns", Value: "yes"}}
	for _, c := range []struct {
		pairs []string
		want  string
	}{
		{nil, "arch=amd64 os=linux userns=yes"},
		{[]string{"userns=no", "gpu=a100"}, "arch=amd64 gpu=a100 os=linux userns=no"},
		{[]string{"obuilder=yes", "arch=riscv64"}, "arch=riscv64 obuilder=yes os=linux userns=yes"},
	} {
		given, err := Parse(c.pairs)
		if got := listed(WithFound(given, found)); err != nil || got != c.want {
			t.Errorf("%v: %s, %v; want %s", c.pairs, got, err, c.want)
		}
	}
	var many []string
	for n := range maxLabels - 1 {
		many = append(many, fmt.Sprintf("a%02d=x", n))
	}
	given, err := Parse(many)
	if all := WithFound(given, found); err != nil || len(all) != maxLabels || !strings.HasSuffix(listed(all), "a30=x os=linux") {
		t.Errorf("beside %d that are given: %s, %v", len(given), listed(all), err)
	}
}

// recorded holds cgroup files that were recorded on another machine.
type recorded struct {
	cgroup.Files
	files map[string]string
}

func (r recorded) ReadFile(file string) ([]byte, error) {
	if text, ok := r.files[file]; ok {
		return []byte(text), nil
	}
	return nil, fs.ErrNotExist
}

func TestMachineLabels(t *testing.T) {
	for want, files := range map[string]map[string]string{
		" cgroup=v2": {"/sys/fs/cgroup/cgroup.controllers": "cpu memory pids\n"},
		" cgroup=v1": {"/proc/self/mountinfo": "30 25 0:26 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n"},
		"":           {"/proc/self/mountinfo": "30 25 0:26 / / rw - ext4 /dev/sda rw\n"},
	} {
		got := listed(machineLabels(recorded{files: files}))
		if !strings.HasPrefix(got, "os=linux arch="+runtime.GOARCH+" kernel=") ||
			strings.Contains(got, " cgroup=") != (want != "") || !strings.HasSuffix(got, want) {
			t.Errorf("%s, want%s at the end", got, want)
		}
	}
	for release, want := range map[string]string{
		"6.8.0-45-generic": "6.8", "5.10.0": "5.10", "6.12-rc1": "6.12", "4.18.0-553.el8.x86_64": "4.18", "": "", "weird": "", "7": "", "v6.1": "",
	} {
		if got := kernelVersion(release); got != want {
			t.Errorf("%s is kernel %q, want %q", release, got, want)
		}
	}
}
