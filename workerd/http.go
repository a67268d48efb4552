package workerd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/weirbuild/weir/internal/sys/syserr"
)

// httpServer serves metrics and health on loopback.
type httpServer struct {
	server *http.Server
	lis    net.Listener
}

// listenHTTP listens on the metrics address, and returns nil if that is empty. If another
// worker already uses the default address, this one runs without metrics.
func (w *Worker) listenHTTP() (*httpServer, error) {
	addr := w.cfg.MetricsListen
	if addr == "" {
		return nil, nil
	}
	lis, err := net.Listen("tcp", addr)
	if syserr.IsAddressInUse(err) && addr == DefaultMetricsListen {
		w.log.Warn("not serving metrics: another process uses the default address; give this worker its own --metrics-listen", "address", addr)
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("listen for --metrics-listen: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(w.reg, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /healthz", func(rw http.ResponseWriter, _ *http.Request) { writeHealthReply(rw, "") })
	mux.HandleFunc("GET /readyz", func(rw http.ResponseWriter, _ *http.Request) { writeHealthReply(rw, w.unreadyReason()) })
	return &httpServer{lis: lis, server: &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}}, nil
}

// unreadyReason says why the worker would get no job now; "" if it would.
func (w *Worker) unreadyReason() string {
	if why := w.noNewJobsReason(); why != "" {
		return why
	}
	if w.session.Link() == nil {
		return "no session with the cluster"
	}
	return ""
}

func writeHealthReply(rw http.ResponseWriter, why string) {
	if why != "" {
		rw.WriteHeader(http.StatusServiceUnavailable)
		_, _ = fmt.Fprintln(rw, why) // a write fails only if the client is gone
		return
	}
	_, _ = fmt.Fprintln(rw, "ok") // a write fails only if the client is gone
}

// run serves until ctx ends.
func (h *httpServer) run(ctx context.Context) error {
	// Close is only needed to make Serve return, so its error does not matter.
	stop := context.AfterFunc(ctx, func() { _ = h.server.Close() })
	defer stop()
	if err := h.server.Serve(h.lis); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve metrics: %w", err)
	}
	return nil
}

func (h *httpServer) listenAddress() string {
	if h == nil {
		return "none"
	}
	return h.lis.Addr().String()
}

func (h *httpServer) close() error {
	if err := h.lis.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
