//go:build linux

package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/workerd"
)

func newHealth(e *env) *cobra.Command {
	var live, container bool
	c := &cobra.Command{
		Use:   "health [ADDRESS]",
		Short: "Check whether the node or worker on this machine is ready",
		Long: "Check whether the node or worker on this machine is ready, for example as a container's health check. This " +
			"needs no capability. ADDRESS is the node's --http-listen or the worker's --metrics-listen. Without ADDRESS, weir " +
			"tries the default address of a node, then that of a worker. With --container, it checks the container's main process " +
			"at the address in its arguments, which may also be a backup agent or weir web.\n\n" +
			"Exit codes:\n" +
			"  0  ready\n" +
			"  1  not ready, or no answer; the message says why\n" +
			"  2  the command line is invalid",
		Example: "  weir health\n" +
			"  weir health --live 127.0.0.1:7002",
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			targets := []healthTarget{{address: scheduler.Default().HTTPListen}, {address: workerd.DefaultMetricsListen}}
			if len(args) > 0 {
				own, err := loopbackAddress(args[0])
				if err != nil {
					return usageError("%w", err)
				}
				targets = []healthTarget{{address: own}}
			} else if container {
				main, _ := os.ReadFile("/proc/1/cmdline") // without it, the default addresses are tried
				targets = containerTargets(c.Root(), strings.Split(strings.TrimSuffix(string(main), "\x00"), "\x00"))
			}
			says, err := checkHealth(c.Context(), targets, live)
			if err != nil {
				return withExitCode(exitBuildFailed, err)
			}
			_, err = fmt.Fprintln(e.stdout, says)
			return err
		},
	}
	c.Flags().BoolVar(&live, "live", false, "only check that the process answers, ready or not")
	c.Flags().BoolVar(&container, "container", false, "without ADDRESS, check the main process of this container")
	return c
}

// healthTarget is where a process serves its health.
type healthTarget struct {
	address  string
	liveOnly bool // it has no /readyz
}

// healthServers are the commands that serve their health, and their flags for the address.
var healthServers = []struct {
	command, flag string
	liveOnly      bool
}{
	{"server", "http-listen", false},
	{"worker", "metrics-listen", false},
	{"snapshot agent", "metrics-listen", false},
	{"web", "listen", true},
}

// containerTargets derives the health endpoint of a container's main process from its arguments. It returns
// nil if the process serves none, and the default addresses of all commands if the arguments are inconclusive.
func containerTargets(root *cobra.Command, argv []string) (targets []healthTarget) {
	running := root
	// An init program may precede weir in the arguments.
	if at := slices.IndexFunc(argv, func(arg string) bool { return path.Base(arg) == "weir" }); at >= 0 {
		running, argv, _ = root.Find(argv[at+1:]) // it is root if there is no such command
	}
	for _, s := range healthServers {
		c, _, err := root.Find(strings.Fields(s.command))
		if err != nil {
			continue
		}
		address := c.Flags().Lookup(s.flag).DefValue
		if c != running {
			targets = append(targets, healthTarget{address: address, liveOnly: s.liveOnly})
			continue
		}
		address = flagValue(argv, s.flag, address)
		if address == "" {
			return nil
		}
		if own, err := loopbackAddress(address); err == nil {
			address = own
		}
		return []healthTarget{{address: address, liveOnly: s.liveOnly}}
	}
	if running.CommandPath() == "weir ocluster serve" {
		return nil
	}
	return targets
}

// flagValue returns the last value of a long flag in arguments, or value if there is none.
func flagValue(argv []string, name, value string) string {
	for i, arg := range argv {
		if given, ok := strings.CutPrefix(arg, "--"+name+"="); ok {
			value = given
		} else if arg == "--"+name && i+1 < len(argv) {
			value = argv[i+1]
		}
	}
	return value
}

// loopbackAddress is the loopback address at which this machine reaches one of its listeners.
func loopbackAddress(listen string) (string, error) {
	host, port, err := net.SplitHostPort(listen)
	if err != nil || port == "" {
		return "", fmt.Errorf("%q is not host:port or :port", listen)
	}
	ip := net.ParseIP(host)
	switch {
	case host == "", ip != nil && ip.IsUnspecified():
		host = "localhost"
	case host != "localhost" && (ip == nil || !ip.IsLoopback()):
		return "", fmt.Errorf("%s is not a loopback address, such as 127.0.0.1:7001; to check other machines, use `weir status`", listen)
	}
	return net.JoinHostPort(host, port), nil
}

// healthTimeout is how long an answer may take.
const healthTimeout = 10 * time.Second

// checkHealth returns the answer from the first address that accepts connections.
func checkHealth(ctx context.Context, targets []healthTarget, live bool) (says string, err error) {
	if len(targets) == 0 {
		return "running; it serves no health page", nil
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	var addresses []string
	for _, t := range targets {
		address, page := t.address, "readyz"
		if live || t.liveOnly {
			page = "healthz"
		}
		addresses = append(addresses, address)
		says, err = fetchHealthPage(ctx, "https://"+address+"/"+page)
		if errors.Is(err, http.ErrSchemeMismatch) { // workers answer without TLS
			says, err = fetchHealthPage(ctx, "http://"+address+"/"+page)
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return says, err
		}
	}
	return "", fmt.Errorf("no node or worker listens on %s: give the address in its --http-listen or --metrics-listen", strings.Join(addresses, " or "))
}

// fetchHealthPage fetches a page of this machine's loopback. A node's certificate names the host
// that others dial, so it is not checked here.
func fetchHealthPage(ctx context.Context, url string) (string, error) {
	client := http.Client{
		Transport:     &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	answer, err := client.Do(request)
	if err != nil {
		return "", fmt.Errorf("check health: %w", err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(io.LimitReader(answer.Body, 64<<10))
	if err != nil {
		return "", fmt.Errorf("read %s: %w", url, err)
	}
	var lines []string
	for line := range strings.Lines(string(text)) {
		lines = append(lines, ui.Clean(strings.TrimSpace(line)))
	}
	says := strings.Join(lines, "\n")
	if answer.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s answers %s: %s", url, answer.Status, says)
	}
	return says, nil
}
