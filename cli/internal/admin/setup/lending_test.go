//go:build unix

package setup

import (
	"maps"
	"testing"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/workerd/logins"
)

const lendToAll = "git-credentials-for: '*'"

func TestAddSettingKeepsOtherLines(t *testing.T) {
	generated := workerConfig(Worker{}).text
	for text, want := range map[string]string{
		generated:                           generated + lendToAll + "\n",
		"slots: 2 # few":                    "slots: 2 # few\n" + lendToAll + "\n",
		"git-credentials-for:\nslots: 2\n":  "slots: 2\n" + lendToAll + "\n",
		"{slots: 2}\n":                      "",
		"slots: 2\n---\nlog-level: debug\n": "",
	} {
		if got, err := addSetting(text, GitClientsKey, lendToAll); got != want {
			t.Errorf("%q becomes %q, want %q: %v", text, got, want, err)
		}
	}
}

func TestDropListsForAllKeepsNamedClients(t *testing.T) {
	const named = "registry-logins-for: [ci] # and '*'?\n"
	for _, list := range []string{lendToAll + "\n", "git-credentials-for: [\"*\"] # all\n", "git-credentials-for:\n  - '*'\n", ""} {
		for text, want := range map[string]string{list + named: named, list: ""} {
			if rest, dropped, err := DropListsForAll(text); rest != want || err != nil || (len(dropped) == 1) != (list != "") {
				t.Errorf("%q becomes %q, without %q: %v", text, rest, dropped, err)
			}
		}
	}
	_, _, err := DropListsForAll("{" + lendToAll + ", slots: 2}")
	wantError(t, err, "cannot edit")
}

func TestLendingWritesOnlyListsThatLendALostLogin(t *testing.T) {
	output := "weir: warning: old # key\n" + FormatLostLogins(logins.Found{Git: []string{"a", "b"}})
	l := Lending{Lost: parseLostLogins(output), file: WorkerConfigPath, text: "slots: 2"}
	if !maps.Equal(l.Lost, map[string]string{GitClientsKey: "a, b"}) {
		t.Fatalf("%q is read as %q", output, l.Lost)
	}
	wantError(t, l.Answer(RegistryClientsKey, logins.Clients{logins.All}), "")
	wantError(t, l.Answer(GitClientsKey, logins.Clients{}), "")
	if l.ChangesConfig() {
		t.Errorf("it would %q", l.ListChanges())
	}
	l.file = ""
	wantError(t, l.Answer(GitClientsKey, logins.Clients{logins.All}), "no --config")
}

func TestWorkerThatLendsToAllGetsNoTeams(t *testing.T) {
	w := Worker{Capability: must(capability.New(capability.NewToken(), []string{"n1:7000"}, []mtls.Pin{{1}})), Settings: lendToAll + "\n"}
	m := newMachine(t)
	wantError(t, m.InstallWorker(w), "")
	w.Teams = true
	wantError(t, m.InstallWorker(w), "delete git-credentials-for")
}
