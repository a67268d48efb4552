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
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/workerd"
)

func newHealth(e *env) *cobra.Command {
	var live bool
	c := &cobra.Command{
		Use:   "health [ADDRESS]",
		Short: "Check whether the node or worker on this machine is ready",
		Long: "Check whether the node or worker on this machine is ready, for example as a container's health check. This " +
			"needs no capability. ADDRESS is the node's --http-listen or the worker's --metrics-listen. Without ADDRESS, weir " +
			"tries the default address of a node, then that of a worker.\n\n" +
			"Exit codes:\n" +
			"  0  ready\n" +
			"  1  not ready, or no answer; the message says why\n" +
			"  2  the command line is invalid",
		Example: "  weir health\n" +
			"  weir health --live 127.0.0.1:7002",
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			addresses := []string{scheduler.Default().HTTPListen, workerd.DefaultMetricsListen}
			if len(args) > 0 {
				own, err := ownAddress(args[0])
				if err != nil {
					return usageError("%w", err)
				}
				addresses = []string{own}
			}
			page := "readyz"
			if live {
				page = "healthz"
			}
			says, err := askHealth(c.Context(), addresses, page)
			if err != nil {
				return &codedError{exitBuildFailed, err}
			}
			_, err = fmt.Fprintln(e.stdout, says)
			return err
		},
	}
	c.Flags().BoolVar(&live, "live", false, "only check that the process answers, ready or not")
	return c
}

// ownAddress is the loopback address at which this machine reaches one of its listeners.
func ownAddress(listen string) (string, error) {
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

// askHealth returns the answer from the first address that accepts connections.
func askHealth(ctx context.Context, addresses []string, page string) (says string, err error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	for _, address := range addresses {
		says, err = askPage(ctx, "https://"+address+"/"+page)
		if errors.Is(err, http.ErrSchemeMismatch) { // workers answer without TLS
			says, err = askPage(ctx, "http://"+address+"/"+page)
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return says, err
		}
	}
	return "", fmt.Errorf("no node or worker listens on %s: give the address in its --http-listen or --metrics-listen", strings.Join(addresses, " or "))
}

// askPage fetches a page of this machine's loopback. A node's certificate names the host
// that others dial, so it is not checked here.
func askPage(ctx context.Context, url string) (string, error) {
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
