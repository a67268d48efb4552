//go:build unix

package setup

import (
	"slices"
	"strings"
	"testing"
)

func TestInheritanceLeavesOutWhatIsAMachinesOwn(t *testing.T) {
	text := workerConfig(Worker{Name: "w1", Slots: 4, Teams: true}).text + `pass-env: [GOPROXY] # for Go
docker: auto
platform: linux/arm/v7
registry-mirror: ["docker.io=https://me:secret@mirror"]
git-credentials-for: []`
	got := selectInheritance(WorkerConfig, strings.Replace(text, "isolate: true", "isolate: false", 1))
	if got.Settings != "git-credentials-for: []\npass-env: [GOPROXY]\nplatform: linux/arm/v7\n" || !got.Teams ||
		!slices.Equal(got.Skipped, []string{"docker", "isolate", "registry-mirror"}) {
		t.Errorf("got %+v", got)
	}
}

func TestInheritedSettingsSurviveWhenTheClusterGrows(t *testing.T) {
	m, f := newMachine(t), newNodeFile(newAuthority(), "n1")
	f.Settings = "log-budget: 5GiB\n"
	wantError(t, m.InstallNode(f), "")
	f.Settings = ""
	f.RemoveNode("n3")
	f.Added = append(f.Added, Node{"n4", "203.0.113.204", "7000"})
	wantError(t, m.UpdateJoin(f), "")
	text := string(must(m.readIfExists(configDir + "/" + NodeConfig)))
	if !strings.Contains(text, "log-budget: 5GiB") || !strings.Contains(text, "203.0.113.204") || strings.Contains(text, "bootstrap-expect") {
		t.Errorf("the configuration is:\n%s", text)
	}
}

func TestPlanStaysReadableWhenNodesLeave(t *testing.T) {
	const ofRelease040 = `{"weir_setup": 1, "pool": "linux", "profile": "wan", "logins": {"a": "admin@a"}, "nodes": [
		{"name": "a", "host": "a", "port": "7000"}, {"name": "b", "host": "b", "port": "7000"}, {"name": "c", "host": "c", "port": "7000"}],
		"others": [{"name": "d", "host": "d", "port": "7000"}]}`
	p := must(ParsePlan([]byte(ofRelease040)))
	for _, step := range [][2]string{{"a", "b:7000 c:7000 d:7000"}, {"c", "b:7000 d:7000"}, {"b", "d:7000"}} {
		p.RemoveNode(step[0])
		p = must(ParsePlan(Encode(p)))
		if got := strings.Join(p.Addresses(), " "); got != step[1] || len(p.Logins) > 0 || p.hasGrown() != (step[0] != "b") {
			t.Errorf("without %s, the plan is %+v", step[0], p)
		}
	}
}

func TestFindProxy(t *testing.T) {
	for _, c := range []struct{ file, text, url, settings string }{
		{"/etc/environment", "PATH=/bin\nhttps_proxy=\"http://p:1\"\nno_proxy=a,b\n", "http://p:1",
			"pass-env:\n    - GOPROXY\n    - https_proxy\n    - no_proxy\n"},
		{"/etc/environment", "HTTPS_PROXY=http://me:secret@p:1", "http://me:secret@p:1", "pass-env:\n    - GOPROXY\n"},
		{"/etc/environment", "# https_proxy=http://p:1", "", "pass-env:\n    - GOPROXY\n"},
		{"/etc/profile.d/proxy.sh", "export http_proxy='http://p:2'", "http://p:2", "pass-env:\n    - GOPROXY\n"},
		{"/etc/apt/apt.conf.d/90proxy", `Acquire::http::Proxy "http://p:3";`, "http://p:3", "pass-env:\n    - GOPROXY\n"},
		{"/etc/dnf/dnf.conf", "[main]\nproxy = http://p:4\n", "http://p:4", "pass-env:\n    - GOPROXY\n"},
	} {
		p := newMachine(t, c.file, c.text).FindProxy()
		if got := p.PassToJobs("pass-env: GOPROXY\n"); p.URL != c.url || got != c.settings {
			t.Errorf("%s with %q: found %+v, and the settings %q", c.file, c.text, p, got)
		}
	}
}

func TestMergePackagesKeepsThoseForOtherMachines(t *testing.T) {
	got := MergePackages([]string{"weir_2_amd64.deb"}, []string{"p/weir_1_amd64.deb", "p/weir_1_arm64.deb", "p/weir-1.x86_64.rpm"})
	if want := []string{"weir_2_amd64.deb", "p/weir_1_arm64.deb", "p/weir-1.x86_64.rpm"}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
