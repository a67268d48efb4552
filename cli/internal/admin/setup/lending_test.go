//go:build unix

package setup

import (
	"testing"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
)

const lendToAll = "git-credentials-for: '*'"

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

func TestWorkerThatLendsToAllGetsNoTeams(t *testing.T) {
	w := Worker{Capability: must(capability.New(capability.NewToken(), []string{"n1:7000"}, []mtls.Pin{{1}})), Settings: lendToAll + "\n"}
	m := newMachine(t)
	wantError(t, m.InstallWorker(w), "")
	w.Teams = true
	wantError(t, m.InstallWorker(w), "delete git-credentials-for")
}
