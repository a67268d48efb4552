package setup

import (
	"reflect"
	"slices"
	"testing"
)

func TestUnitSettingsKeepWordsAndVariablesWhole(t *testing.T) {
	const shown = `ExecStart={ path=/usr/bin/weir ; argv[]=/usr/bin/weir worker --label a=b c ; ignore_errors=no ; start_time=[n/a] ; pid=0 }
Environment=A=1 "B=two \"words\" \$x\\n\n"
EnvironmentFiles=/etc/weir/proxy.env (ignore_errors=yes)
EnvironmentFiles=/etc/my keys (ignore_errors=no)
WorkingDirectory=!/srv
User=weir
Group=
DropInPaths=/etc/systemd/system/weir-worker.service.d/a.conf
NeedDaemonReload=no`
	want := unitSettings{
		arguments: []string{"worker", "--label", "a=b c"},
		user:      "weir",
		runFlags: []string{"--setenv=A=1", "--setenv=B=two \"words\" $x\\n\n", "--property=EnvironmentFile=-/etc/weir/proxy.env",
			"--property=EnvironmentFile=/etc/my keys", "--property=WorkingDirectory=-/srv", "--property=User=weir"},
		files:       []string{"/etc/weir/proxy.env", "/etc/my keys", "/etc/systemd/system/weir-worker.service.d/a.conf"},
		neededFiles: []string{"/etc/my keys"},
	}
	if got := parseUnitSettings(shown, []string{"/usr/bin/weir", "worker", "--label", "a=b c"}); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %#v\nwant %#v", got, want)
	}
	edited := parseUnitSettings(shown, []string{"/usr/bin/weir", "worker"})
	if !slices.Equal(edited.arguments, []string{"worker", "--label", "a=b", "c"}) {
		t.Errorf("a unit that has changed since its start has the arguments %q", edited.arguments)
	}
}
