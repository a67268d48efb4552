package health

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

	"github.com/weirbuild/weir/cli/internal/ui"
)

// Page is the HTTP health endpoint of a process.
type Page struct {
	Address  string
	LiveOnly bool // the process serves /healthz but not /readyz
}

// LoopbackAddress converts a listen address to the loopback address that reaches the listener. It
// fails if the host is neither unspecified nor loopback.
func LoopbackAddress(listen string) (string, error) {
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

// CheckPage fetches the health page of the first target that accepts connections, and returns its
// text. With live it checks only that the process answers, not that it is ready.
func CheckPage(ctx context.Context, targets []Page, live bool) (says string, err error) {
	if len(targets) == 0 {
		return "running; it serves no health page", nil
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	var addresses []string
	for _, t := range targets {
		address := t.Address
		page := "readyz"
		if live || t.LiveOnly {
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
	return "", fmt.Errorf("no node or worker listens on %s: give the address in its --http-listen or --metrics-listen",
		strings.Join(addresses, " or "))
}

// PageError is the answer of a health page that reports a problem.
type PageError struct {
	url, status string
	Says        string // the page's text
}

func (e *PageError) Error() string { return fmt.Sprintf("%s answers %s: %s", e.url, e.status, e.Says) }

// fetchHealthPage fetches a page from a loopback address. It does not verify the certificate,
// because a node's certificate names the host that others dial, not loopback.
func fetchHealthPage(ctx context.Context, url string) (string, error) {
	client := http.Client{
		Transport: &http.Transport{
			DisableKeepAlives: true,
			TLSClientConfig:   &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13},
		},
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
		return "", &PageError{url: url, status: answer.Status, Says: says}
	}
	return says, nil
}
