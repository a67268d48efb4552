package scheduler

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/proto/mtls"
)

const (
	day                 = 24 * time.Hour
	expiryCheckInterval = 10 * time.Minute
	expirySoon          = 30 * day // warn this long before expiry, or a third of the validity if that is less
	expiryUrgent        = 7 * day  // log an error this long before expiry, or a tenth of the validity if that is less
	expiryRemedy        = "renew it with 'weir setup renew', " +
		"or with 'weir tls cert create' and copy the files to the node's --tls-dir; it needs no restart"
)

// expiryMonitor warns before the node's certificate expires: without a valid one, no other node,
// worker or client connects to this node.
type expiryMonitor struct {
	certificate func() *x509.Certificate // returns the current certificate, also after a renewal
	log         hclog.Logger
	warned      time.Time
}

func newExpiryMonitor(node *mtls.Node, log hclog.Logger, reg prometheus.Registerer) *expiryMonitor {
	e := &expiryMonitor{certificate: node.Certificate, log: log}
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_certificate_expiry_seconds",
		Help: "When the node's certificate expires, in seconds since 1970.",
	}, func() float64 { return float64(e.expiresAt().Unix()) }))
	return e
}

func (e *expiryMonitor) expiresAt() time.Time { return e.certificate().NotAfter }

// warningAt returns a text if the certificate expires soon, otherwise "".
func (e *expiryMonitor) warningAt(now time.Time) (text string, urgent bool) {
	c := e.certificate()
	validity := c.NotAfter.Sub(c.NotBefore)
	left := c.NotAfter.Sub(now)
	switch {
	case left <= 0:
		return fmt.Sprintf("the node's certificate has expired (%s): %s", formatTimestamp(c.NotAfter), expiryRemedy), true
	case left >= min(expirySoon, validity/3):
		return "", false
	}
	return fmt.Sprintf("the node's certificate expires at %s, in %s: %s", formatTimestamp(c.NotAfter),
		formatDuration(left), expiryRemedy), left < min(expiryUrgent, validity/10)
}

func formatTimestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func formatDuration(d time.Duration) string {
	if d < 2*day {
		return d.Round(time.Minute).String()
	}
	return fmt.Sprintf("%d days", d/day)
}

// logWarning logs the warning, at most once a day.
func (e *expiryMonitor) logWarning(now time.Time) {
	text, urgent := e.warningAt(now)
	if text == "" || now.Sub(e.warned) < day {
		return
	}
	e.warned = now
	level := hclog.Warn
	if urgent {
		level = hclog.Error
	}
	e.log.Log(level, text)
}

// run checks the certificate until ctx ends.
func (e *expiryMonitor) run(ctx context.Context) error {
	tick := time.Tick(expiryCheckInterval)
	for {
		e.logWarning(time.Now())
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
	}
}
