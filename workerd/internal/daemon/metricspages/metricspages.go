// Package metricspages serves the cluster's requests for the metrics of a worker and of its machine. It asks only
// addresses on the loopback that the operator has named.
package metricspages

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
)

// Names of the metrics pages that every worker has.
const (
	MetricsPage = "metrics"      // the worker's own metrics
	HostPage    = "host-metrics" // the metrics of the worker's machine, from a node exporter
)

// DefaultHostPage is the default address of Prometheus' node exporter.
const DefaultHostPage = "http://127.0.0.1:9100/metrics"

const (
	pageTimeout = 5 * time.Second
	pageBytes   = 8 << 20 // largest page, uncompressed
	// packedBytes is the largest compressed page that the leader accepts. A message above
	// the nodes' own limit would end the session.
	packedBytes = 1 << 20
)

// Pages are the metrics pages that the cluster may request.
type Pages struct {
	own    prometheus.Gatherer
	others map[string]string // URLs on this machine, by name
	client *http.Client
	From   func(ctx context.Context, name string) (string, error) // if set, supplies all pages instead of own and others
}

// New returns the worker's pages. Each of pairs is NAME=URL, and adds a page or replaces the
// default HostPage.
func New(own prometheus.Gatherer, pairs []string) (*Pages, error) {
	p := &Pages{own: own, others: map[string]string{HostPage: DefaultHostPage}, client: &http.Client{Timeout: pageTimeout}}
	for _, pair := range pairs {
		name, where, _ := strings.Cut(pair, "=")
		if err := checkPage(name, where); err != nil {
			return nil, fmt.Errorf("--metrics-page %s: %w", pair, err)
		}
		p.others[name] = where
	}
	return p, nil
}

// checkPage accepts only URLs on this machine's loopback, so that the cluster cannot make
// a worker send requests to other machines.
func checkPage(name, where string) error {
	isForbidden := func(r rune) bool {
		isLetter := r >= 'a' && r <= 'z'
		isDigit := r >= '0' && r <= '9'
		isSeparator := r == '-' || r == '_'
		return !isLetter && !isDigit && !isSeparator
	}
	if name == "" || name == MetricsPage || strings.ContainsFunc(name, isForbidden) {
		return fmt.Errorf("bad name %q: use lower-case letters, digits, - and _, but not the name %q", name, MetricsPage)
	}
	u, err := url.Parse(where)
	if err != nil {
		return err
	}
	host := u.Hostname()
	ip := net.ParseIP(host)
	isLocal := host == "localhost" || (ip != nil && ip.IsLoopback())
	if u.Scheme != "http" || u.User != nil || !isLocal {
		return errors.New("the URL must be http and on this machine's loopback, such as " + DefaultHostPage)
	}
	return nil
}

// Gzipped returns a page, gzipped.
func (p *Pages) Gzipped(ctx context.Context, name string) ([]byte, error) {
	var packed bytes.Buffer
	zip := gzip.NewWriter(&packed)
	write := p.relayPage
	switch {
	case p.From != nil:
		write = p.writePage
	case name == MetricsPage:
		write = p.gatherOwnMetrics
	}
	if err := errors.Join(write(ctx, name, zip), zip.Close()); err != nil {
		return nil, err
	}
	if packed.Len() > packedBytes {
		return nil, fmt.Errorf("page %s is too large: %d bytes compressed, at most %d are allowed", name, packed.Len(), packedBytes)
	}
	return packed.Bytes(), nil
}

func (p *Pages) writePage(ctx context.Context, name string, to io.Writer) error {
	ctx, cancel := context.WithTimeoutCause(ctx, pageTimeout, fmt.Errorf("the worker did not answer within %v: check its log", pageTimeout))
	defer cancel()
	text, err := p.From(ctx, name)
	if err == nil && len(text) > pageBytes {
		err = fmt.Errorf("it has more than %d bytes", pageBytes)
	}
	if err != nil {
		return fmt.Errorf("page %s: %w", name, err)
	}
	_, err = io.WriteString(to, text)
	return err
}

func (p *Pages) gatherOwnMetrics(_ context.Context, _ string, to io.Writer) error {
	families, err := p.own.Gather()
	if err != nil {
		return fmt.Errorf("gather metrics: %w", err)
	}
	text := expfmt.NewEncoder(to, expfmt.NewFormat(expfmt.TypeTextPlain))
	for _, f := range families {
		if err := text.Encode(f); err != nil {
			return fmt.Errorf("write metrics: %w", err)
		}
	}
	return nil
}

func (p *Pages) relayPage(ctx context.Context, name string, to io.Writer) error {
	where, ok := p.others[name]
	if !ok {
		all := append(slices.Sorted(maps.Keys(p.others)), MetricsPage)
		return fmt.Errorf("no page %q: this worker has %s", name, strings.Join(all, ", "))
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, where, nil)
	if err != nil {
		return fmt.Errorf("page %s: %w", name, err)
	}
	answer, err := p.client.Do(req)
	if err != nil {
		return fmt.Errorf("page %s: %w: start the exporter on the worker's machine, "+
			"or set its address with --metrics-page %s=URL", name, err, name)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("page %s: %s answered %s", name, where, answer.Status)
	}
	n, err := io.Copy(to, io.LimitReader(answer.Body, pageBytes+1))
	if err == nil && n > pageBytes {
		err = fmt.Errorf("it has more than %d bytes", pageBytes)
	}
	if err != nil {
		return fmt.Errorf("page %s: read %s: %w", name, where, err)
	}
	return nil
}
