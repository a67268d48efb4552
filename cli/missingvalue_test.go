package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
)

func TestMissingValueDoesNotSwallowAFlag(t *testing.T) {
	for line, flag := range map[string]string{
		"submit --name --ref main -- make test": "--name", "submit --name --detach true": "--name", "run --name -- true": "--name",
		"submit --pool p --link --ref=main true": "--link", "submit --service-env --pool p true": "--service-env",
		"submit --git-credentials --help": "--git-credentials", "job list --search -n 3": "--search", "logs 1 -n -ft": "--tail",
		"submit --pool --detach true": "--pool", "job cancel 1 --reason --connect": "--reason",
	} {
		var said strings.Builder
		code := Main(t.Context(), strings.Fields(line), strings.NewReader(""), io.Discard, &said)
		if code != cmdenv.ExitUsage || !strings.Contains(said.String(), flag+" needs a value") {
			t.Errorf("weir %s: exit code %d, said %q", line, code, said.String())
		}
	}
	for _, line := range []string{
		"submit --name=--ref true", "submit --name --other true", "submit --name - true", "submit -- tool --name --ref", "submit tool --name --ref",
		"job cancel 1 --reason=--connect", "logs --from -5 1",
	} {
		if _, err := cmdline.ResolveSynonyms(Commands(), strings.Fields(line)); err != nil {
			t.Errorf("weir %s: %v", line, err)
		}
	}
}
