package oclustertest

import (
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/internal/testenv"
)

// StartGateway starts a gateway with the manual's flags. All gateways share a key, and each name has its
// own state directory. program is the command that runs weir.
func StartGateway(f *weirtest.Fixture, program []string, name, address string, flags ...string) *local.Process {
	if _, err := os.Stat(f.Path("gateway.cap")); err != nil {
		f.RunAsAdmin("cap", "create", "read", "--file", "gateway.cap")
	}
	serve := []string{"ocluster", "serve", "--connect", f.Path("gateway.cap"), "--key", f.Path("gateway.pem"),
		"--state-dir", f.Path(name, "state"), "--listen", address, "--fail-lost-builds"}
	p, err := f.StartProgram(name, slices.Concat(program, serve, flags)...)
	f.Must(err)
	f.WaitUntil("the gateway listens", func() bool {
		f.Must(p.CheckStarted())
		_, err := identity.FetchDigest(f.Context(), address)
		return err == nil
	})
	return p
}

// StartHAProxy runs the example's configuration at address, for two gateways. by is a prefix for its command.
func StartHAProxy(f *weirtest.Fixture, by []string, address, g1, g2 string, flags ...string) *local.Process {
	program := testenv.Need(f, "/usr/sbin/haproxy", "haproxy")
	config, err := os.ReadFile("../../../examples/ocluster/haproxy.cfg")
	f.Must(err)
	edits := strings.NewReplacer("bind :9000", "bind "+address, "g1.example.org:9000", g1,
		"g2.example.org:9000", g2, "maxconn 4000", "maxconn 100")
	f.Must(os.WriteFile(f.Path("haproxy.cfg"), []byte(edits.Replace(string(config))), 0o600))
	p, err := f.StartProgram("haproxy", slices.Concat(by, []string{program, "-db", "-f", f.Path("haproxy.cfg")}, flags)...)
	f.Must(err)
	return p
}
