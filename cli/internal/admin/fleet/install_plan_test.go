package fleet

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestSetupSSHGivesWorkersOfSeparateRunsDifferentNames(t *testing.T) {
	testenv.Need(t, "ssh", "openssh-client")
	for text, want := range map[string]string{
		"w1": "w1", "w1.eu": "w1.eu", "admin@w1.us": "w1.us", "ssh://admin@gate:2201": "gate-2201", "ssh://gate": "gate", "fd00::5": "fd00--5",
	} {
		s := &installer{InstallOptions: InstallOptions{Workers: []string{text}}}
		testenv.Must(t, s.planWorkers(t.Context()))
		if got := s.machines[0].workerName; got != want {
			t.Errorf("--worker %s is called %s, want %s", text, got, want)
		}
	}
}
