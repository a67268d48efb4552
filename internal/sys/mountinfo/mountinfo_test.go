package mountinfo

import (
	"slices"
	"testing"
)

func TestParse(t *testing.T) {
	const table = `30 25 0:26 / /sys/fs/cgroup/cpu ro,nosuid shared:8 master:1 - cgroup cgroup rw,cpu,cpuacct
too short
31 25 8:1 /a\134b /mnt/my\040-\040disk rw - ext4  rw,errors=remount-ro
`
	got := slices.Collect(Parse([]byte(table)))
	want := []Mount{
		{Root: "/", Point: "/sys/fs/cgroup/cpu", Type: "cgroup", options: "ro,nosuid", superOptions: "rw,cpu,cpuacct"},
		{Root: `/a\b`, Point: "/mnt/my - disk", Type: "ext4", options: "rw", superOptions: "rw,errors=remount-ro"},
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got %+v", got)
	}
	if !got[0].IsReadOnly() || got[1].IsReadOnly() || !slices.Contains(got[0].ListSuperOptions(), "cpu") {
		t.Errorf("the options of %+v are misread", got)
	}
}
