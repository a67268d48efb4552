//go:build unix

package setup

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantError(t *testing.T, err error, says string) {
	t.Helper()
	if (says == "" && err != nil) || (says != "" && (err == nil || !strings.Contains(err.Error(), says))) {
		t.Errorf("got %v, want %q", err, says)
	}
}

func TestNewPlan(t *testing.T) {
	for hosts, want := range map[string]string{
		"A.example.org. b.example.org:8000 c":     "[{a a.example.org 7000} {b b.example.org 8000} {c c 7000}]",
		"ci.paris.org ci.rome.org x=ci.oslo.org":  "[{n1 ci.paris.org 7000} {n2 ci.rome.org 7000} {x ci.oslo.org 7000}]",
		"10.0.0.1 2001:db8::1 [2001:db8::2]:8000": "[{n1 10.0.0.1 7000} {n2 2001:db8::1 7000} {n3 2001:db8::2 8000}]",
		"":           "1, 3 or 5 nodes",
		"a b c w1":   "without workers",
		"a b a":      "named twice",
		"x=a x=b c":  "two nodes are called x",
		"../x=a":     "must begin and end",
		"a,b,c":      "not a host name",
		"root@a":     "not a host name",
		"https://a":  "not a host name",
		"10.0.0.256": "not a host name",
		"0.0.0.0":    "not a host name",
		"a:443":      "from 1024",
	} {
		p, err := NewPlan(strings.Fields(hosts), "linux", "wan")
		if strings.HasPrefix(want, "[") {
			if got := fmt.Sprint(p.Nodes); got != want || err != nil {
				t.Errorf("%s: got %s, %v", hosts, got, err)
			}
		} else {
			wantError(t, err, want)
		}
	}
}

func newAuthority() *mtls.Authority { return must(mtls.NewAuthority("weir", time.Hour)) }

func newNodeFile(ca *mtls.Authority, name string) NodeFile {
	pair := must(ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: name, Hosts: []string{"203.0.113.201"}, Valid: time.Hour}))
	return NodeFile{Plan: must(NewPlan([]string{"203.0.113.201", "203.0.113.202", "203.0.113.203"}, "linux", "wan")), Name: name, TLS: map[string]string{
		caFile: string(ca.CertPEM()), certFile: string(pair.CertPEM), "node-key.pem": string(pair.KeyPEM), "gossip.key": "key",
	}}
}

// newMachine returns a Machine with the files of a freshly installed package, plus files, which
// alternates between names and contents.
func newMachine(t *testing.T, files ...string) Machine {
	m := Machine{Root: t.TempDir(), UID: os.Getuid(), GID: os.Getgid(), Notify: t.Logf}
	for _, name := range []string{NodeConfig, WorkerConfig} {
		files = append([]string{configDir + "/" + name, "# example", examplesDir + "/" + name, "# example"}, files...)
	}
	for i := 0; i < len(files); i += 2 {
		wantError(t, os.MkdirAll(filepath.Dir(m.underRoot(files[i])), 0o755), "")
		wantError(t, os.WriteFile(m.underRoot(files[i]), []byte(files[i+1]), 0o600), "")
	}
	return m
}

func TestParseNodeFile(t *testing.T) {
	text := Encode(newNodeFile(newAuthority(), "n2"))
	f := must(ParseNodeFile(text))
	if f.Node().Host != "203.0.113.202" {
		t.Errorf("it is for %v", f.Node())
	}
	for damaged, says := range map[string]string{
		string(text[:len(text)/2]): "a part is missing",
		string(Encode(f.Plan)):     "the whole cluster",
		`{"weir_setup": 2}`:        "newer release",
	} {
		_, err := ParseNodeFile([]byte(damaged))
		wantError(t, err, says)
	}
}

func TestNodeChecks(t *testing.T) {
	f := newNodeFile(newAuthority(), "n1")
	wantError(t, f.CheckClock(time.Now()), "")
	wantError(t, f.CheckClock(time.Now().Add(-time.Hour)), "correct the clock")
	wantError(t, f.CheckClock(time.Now().Add(2*time.Hour)), "certificate ended")
	wantError(t, f.CheckHosts(t.Context(), false), "--behind-nat")
	wantError(t, f.CheckHosts(t.Context(), true), "")
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	wantError(t, Node{"n1", "127.0.0.1", port}.CheckPort(), "stop the program that has it")
}

func TestInstallNodeReplacesNothing(t *testing.T) {
	ca := newAuthority()
	f := newNodeFile(ca, "n1")
	wantError(t, newMachine(t, nodeDataDir+"/log.db", "x").InstallNode(f), "data of an earlier node")
	wantError(t, newMachine(t, tlsDir+"/node-key.pem", "x").InstallNode(f), "another cluster")
	wantError(t, newMachine(t, configDir+"/node.yaml", "name: mine").InstallNode(f), "settings of its own")

	// These files are what an interrupted installation leaves.
	m := newMachine(t, tlsDir+"/"+caFile, f.TLS[caFile], nodeDataDir+"/lost+found/x", "")
	wantError(t, m.InstallNode(f), "")
	wantError(t, m.InstallNode(newNodeFile(ca, "n1")), "")
	wantError(t, m.InstallNode(newNodeFile(ca, "n2")), "already node n1")
	wantError(t, m.InstallNode(newNodeFile(newAuthority(), "n1")), "another cluster")
	for name, want := range f.TLS {
		if got := must(mtls.ReadSecret(m.underRoot(tlsDir + "/" + name))); string(got) != want {
			t.Errorf("%s has changed", name)
		}
	}
}

func TestInstallWorkerReplacesNothing(t *testing.T) {
	newWorker := func(ca byte) Worker {
		return Worker{Capability: must(capability.New(capability.NewToken(), []string{"n1:7000"}, []mtls.Pin{{ca}}))}
	}
	w := newWorker(1)
	wantError(t, newMachine(t, WorkerState+"/instance-key", "x").InstallWorker(w), "data of an earlier worker")

	// This file is what an interrupted check of the machine leaves.
	m := newMachine(t, WorkerState+"/.weir-check-123/git/x", "")
	wantError(t, m.InstallWorker(w), "")
	wantError(t, m.InstallWorker(w), "")
	wantError(t, m.InstallWorker(newWorker(1)), "already a worker")
	wantError(t, m.InstallWorker(newWorker(2)), "another cluster")
	if isolate, _ := m.Setting(WorkerConfig, "isolate"); isolate != "true" || must(capability.Load(m.underRoot(workerCap))).Reveal() != w.Capability.Reveal() {
		t.Errorf("isolate is %q, or the capability has changed", isolate)
	}

	m = newMachine(t, configDir+"/worker.yaml", "connect: "+workerCap+"\nslots: 2")
	wantError(t, m.InstallWorker(Worker{Capability: w.Capability, Slots: 3}), "without `slots: 3`")
	wantError(t, m.InstallWorker(w), "")
	if slots, _ := m.Setting(WorkerConfig, "slots"); slots != "2" {
		t.Errorf("slots is %q", slots)
	}
}

func TestInstallWorkerExtendsOnlyItsOwnConfiguration(t *testing.T) {
	plain := Worker{Capability: must(capability.New(capability.NewToken(), []string{"n1:7000"}, []mtls.Pin{{1}}))}
	named, better := plain, plain
	named.Name, better.Teams, better.Containers = "w1", true, true
	m := newMachine(t)
	wantError(t, m.InstallWorker(named), "")
	if !must(m.CheckWorker(better)) {
		t.Error("new settings need no restart")
	}
	wantError(t, m.InstallWorker(better), "")
	wantError(t, m.InstallWorker(plain), "")
	for key, want := range map[string]string{"name": "w1", "teams": "true", "allow-sandbox": "true", "allow-obuilder": "true"} {
		if got, _ := m.Setting(WorkerConfig, key); got != want {
			t.Errorf("%s is %q", key, got)
		}
	}

	declining := Worker{Capability: plain.Capability, DeclinesTeams: true}
	if wantError(t, m.InstallWorker(declining), ""); m.HasTeams() {
		t.Error("the worker has declined teams, and keeps them")
	}
	wantError(t, newMachine(t, WorkerConfigPath, "connect: "+workerCap+"\nteams: true").InstallWorker(declining), "with `teams: true`")

	edited := strings.ReplaceAll(workerConfig(Worker{Containers: true}).text, "allow-sandbox: true", "allow-sandbox: false")
	m = newMachine(t, configDir+"/"+WorkerConfig, edited)
	wantError(t, m.InstallWorker(better), "add --teams=false")
	better.Teams = false
	wantError(t, m.InstallWorker(better), "")
	if got, _ := m.Setting(WorkerConfig, "allow-sandbox"); got != "false" {
		t.Errorf("the operator has turned containers off, and allow-sandbox is %q", got)
	}
}

func TestWorkerIsNewUntilSetUpOrRun(t *testing.T) {
	if !newMachine(t).IsNewWorker() || !newMachine(t, workerCap, "x").IsNewWorker() {
		t.Error("a machine with at most a capability is no new worker")
	}
	for _, file := range []string{WorkerConfigPath, WorkerState + "/instance-key"} {
		if newMachine(t, workerCap, "x", file, "x").IsNewWorker() {
			t.Errorf("a worker with %s is new", file)
		}
	}
}

func TestAddedNodesJoin(t *testing.T) {
	f := newNodeFile(newAuthority(), "n1")
	for _, c := range [][2]string{{"203.0.113.202", "n2"}, {"203.0.113.9", "n4"}, {"n4.example.org", "n5"}, {"n4.example.org", "n5"}} {
		if n, _, err := f.FindOrAddNode(c[0]); n.Name != c[1] || err != nil {
			t.Errorf("%s is node %q: %v", c[0], n.Name, err)
		}
	}
	f.Name = "n5"
	if text := nodeConfig(must(ParseNodeFile(Encode(f)))).text; strings.Contains(text, "bootstrap") || strings.Count(text, "  - ") != 4 {
		t.Errorf("the configuration of n5 is\n%s", text)
	}
	_, _, err := f.FindOrAddNode("n1=203.0.113.10")
	wantError(t, err, "two nodes are called n1")
}

func TestFirstNodesOnlyJoinOnceTheClusterHasGrown(t *testing.T) {
	for _, first := range []int{1, 3} {
		f := newNodeFile(newAuthority(), "n1")
		f.Nodes = f.Nodes[:first]
		m, edited := newMachine(t), newMachine(t, configDir+"/"+NodeConfig, nodeConfig(f).text+"zone: a\n")
		wantError(t, m.UpdateJoin(f), "it is not node n1")
		wantError(t, errors.Join(m.InstallNode(f), edited.InstallNode(f)), "")
		stale := f
		for _, host := range []string{"203.0.113.8", "203.0.113.9"} {
			_, _, err := f.FindOrAddNode(host)
			wantError(t, errors.Join(err, m.UpdateJoin(f), m.InstallNode(stale)), "")
			if text := string(must(m.readIfExists(configDir + "/" + NodeConfig))); strings.Contains(text, "bootstrap") || !strings.Contains(text, host) {
				t.Errorf("the configuration of the first of %d nodes is\n%s", first, text)
			}
		}
		var warning error
		edited.Notify = func(format string, args ...any) { warning = fmt.Errorf(format, args...) }
		err := edited.UpdateJoin(f)
		wantError(t, errors.Join(err, warning), "remove bootstrap-expect")
		if (err != nil) != (first == 1) {
			t.Errorf("with %d first nodes, an edited configuration gives %v", first, err)
		}
	}
}

func TestNodesThatWereAddedByHandCount(t *testing.T) {
	f := newNodeFile(newAuthority(), "n1")
	f.Nodes = f.Nodes[:1]
	running, empty := newMachine(t), newMachine(t)
	wantError(t, running.InstallNode(f), "")
	f.SetMembers([]*pb.Member{
		{Name: "n1", Address: "203.0.113.201:7000"},
		{Name: "n3", Address: "a.example.org:7000"},
		{Name: "n4", Address: "b.example.org:8000"},
	})
	for _, m := range []Machine{running, empty} {
		wantError(t, m.InstallNode(must(ParseNodeFile(Encode(f)))), "")
		if text := string(must(m.readIfExists(configDir + "/" + NodeConfig))); strings.Contains(text, "bootstrap") ||
			!strings.Contains(text, "b.example.org:8000") {
			t.Errorf("the configuration of the first node is\n%s", text)
		}
	}
	_, _, err := f.FindOrAddNode("n3=203.0.113.8")
	wantError(t, err, "two nodes are called n3")
	for _, c := range [][2]string{{"203.0.113.8", "n5"}, {"a.example.org", "n3"}} {
		if n, isNew, err := f.FindOrAddNode(c[0]); n.Name != c[1] || !isNew || err != nil {
			t.Errorf("%s is node %q: %v, %v", c[0], n.Name, isNew, err)
		}
	}
	if got := f.Addresses(); len(got) != 4 {
		t.Errorf("the addresses are %v", got)
	}
}

func TestOtherClusterIsFoundWhereTheConfigurationSays(t *testing.T) {
	other, ours := newAuthority(), []mtls.Pin{{1}}
	worker := must(capability.New(capability.NewToken(), []string{"n1:7000"}, []mtls.Pin{mtls.Fingerprint(other.Cert)}))
	for _, m := range []Machine{
		newMachine(t, configDir+"/"+NodeConfig, "tls-dir: /srv/tls", "/srv/tls/"+caFile, string(other.CertPEM())),
		newMachine(t, WorkerConfigPath, "connect: /srv/pool.cap", "/srv/pool.cap", worker.Reveal()),
	} {
		wantError(t, m.CheckNoOtherCluster(t.Context(), ours), "another cluster, as /srv/")
	}
}

func TestUnitsAreThoseOfTheExamples(t *testing.T) {
	for _, s := range []Service{NodeService, WorkerService} {
		name := s.Unit + ".service"
		if string(must(units.ReadFile("units/"+name))) != string(must(os.ReadFile("../../../../examples/systemd/"+name))) {
			t.Errorf("copy examples/systemd/%s to cli/internal/admin/setup/units", name)
		}
	}
}

func TestChoosePackage(t *testing.T) {
	packages := []string{"d/weir_1.2.3_amd64.deb", "weir_1.2.3_arm64.deb", "weir-1.2.3-1.aarch64.rpm"}
	for machine, want := range map[[2]string]string{
		{"apt-get", "x86_64"}: packages[0], {"apt-get", "aarch64"}: packages[1], {"dnf", "aarch64"}: packages[2], {"dnf", "x86_64"}: "", {"", "x86_64"}: "",
	} {
		if got, err := choosePackage(packages, machine[0], machine[1]); got != want || (err == nil) != (want != "") {
			t.Errorf("%v: got %q, %v", machine, got, err)
		}
	}
}

func TestChoosePackageFor32BitSystems(t *testing.T) {
	const armhf, arm64, rpm = "weir_1_armhf.deb", "weir_1_arm64.deb", "weir-1-1.armv7hl.rpm"
	all := []string{arm64, armhf, "weir-1-1.aarch64.rpm", rpm}
	for name, c := range map[string]struct {
		manager, kernel, native, foreign, installed string
		given                                       []string
		want                                        string
	}{
		"32-bit kernel":       {"apt-get", "armv7l", "armhf", "", "", all, armhf},
		"rpm":                 {"dnf", "armv7l", "", "", "", all, rpm},
		"64-bit kernel":       {"apt-get", "aarch64", "armhf", "arm64", "", all, armhf},
		"dpkg takes arm64":    {"apt-get", "aarch64", "armhf", "arm64", "", []string{arm64}, arm64},
		"dpkg refuses arm64":  {"apt-get", "aarch64", "armhf", "", "", []string{arm64}, ""},
		"arm64 is installed":  {"apt-get", "aarch64", "armhf", "arm64", "arm64", all, arm64},
		"64-bit system":       {"apt-get", "aarch64", "arm64", "armhf", "", []string{armhf}, ""},
		"a name that ends so": {"apt-get", "x86_64", "amd64", "", "", []string{armhf, "weir-farm.deb"}, "weir-farm.deb"},
	} {
		archs := listPackageArchs(map[string]string{
			"manager": c.manager, "arch": c.kernel, "deb-native": c.native, "deb-foreign": c.foreign, "deb-installed": c.installed})
		if got, err := choosePackage(c.given, c.manager, archs...); got != c.want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}

func TestNewWorkerGetsAnExtraSlotUnlessSlotsAreGiven(t *testing.T) {
	card := must(capability.New(capability.NewToken(), []string{"n1:7000"}, []mtls.Pin{{1}}))
	for name, test := range map[string]struct {
		existing, want string
		slots          int
	}{
		"new":                     {want: "1"},
		"with slots":              {slots: 4},
		"from an earlier release": {existing: workerConfig(Worker{}).text},
	} {
		m := newMachine(t)
		if test.existing != "" {
			m = newMachine(t, WorkerConfigPath, test.existing)
		}
		wantError(t, m.InstallWorker(Worker{Capability: card, Slots: test.slots}), "")
		wantError(t, m.InstallWorker(Worker{Capability: card, Teams: true}), "")
		if got, _ := m.Setting(WorkerConfig, "extra-slots"); got != test.want || !m.HasTeams() {
			t.Errorf("%s: extra-slots is %q, want %q; teams: %v", name, got, test.want, m.HasTeams())
		}
	}
}
