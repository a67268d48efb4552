package scheduler

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/weirbuild/weir/proto/mtls"
)

// web serves monitoring over HTTPS, with the node's certificate. It reveals nothing about jobs
// except the names of pools and clients, so it needs no capability.
type web struct {
	listener net.Listener // nil: switched off
	server   *http.Server
}

func (s *Server) openWeb() error {
	s.web = &web{}
	if s.cfg.HTTPListen == "" {
		return nil
	}
	l, err := net.Listen("tcp", s.cfg.HTTPListen)
	if err != nil {
		return fmt.Errorf("listen for HTTPS (--http-listen): %w", err)
	}
	s.web.listener = l
	s.web.server = &http.Server{
		Handler:           s.monitoringHandler(),
		TLSConfig:         webTLS(s.tls),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          s.log.Named("http").StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
	return nil
}

func (s *Server) monitoringHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "ok")
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if why := s.unreadyReasons(); len(why) > 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprintln(w, "not ready: "+strings.Join(why, "\nnot ready: "))
			return
		}
		fmt.Fprintln(w, "ready")
	})
	mux.HandleFunc("GET /pool/{pool}/worker/{worker}/{page}", s.serveWorkerPage)
	mux.HandleFunc("GET /sd", s.serveDiscovery)
	return mux
}

// unreadyReasons returns the reasons why this node should get no traffic.
func (s *Server) unreadyReasons() []string {
	var why []string
	if st := s.store.Node().Status(); !st.Ready {
		why = append(why, st.Why)
	}
	if text := s.clocks.skewWarning(); text != "" {
		why = append(why, text)
	}
	if text := s.logs.Incomplete(); text != "" {
		why = append(why, text)
	}
	if text := s.files.Incomplete(); text != "" {
		why = append(why, text)
	}
	return why
}

// webTLS returns the node's TLS configuration for browsers and monitoring.
func webTLS(node *mtls.Node) *tls.Config {
	port := node.ServerConfig()
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			c, err := port.GetConfigForClient(hello)
			if err != nil {
				return nil, err
			}
			c.NextProtos = []string{"h2", "http/1.1"}
			c.ClientAuth = tls.NoClientCert
			return c, nil
		},
	}
}

// listenAddress returns where the pages are served, or "" if they are not.
func (w *web) listenAddress() string {
	if w.listener == nil {
		return ""
	}
	return w.listener.Addr().String()
}

func (w *web) run(ctx context.Context) error {
	if w.listener == nil {
		return nil
	}
	served := make(chan error, 1)
	go func() {
		err := w.server.ServeTLS(w.listener, "", "")
		if errors.Is(err, http.ErrServerClosed) {
			err = nil
		}
		served <- err
	}()
	select {
	case err := <-served:
		return err
	case <-ctx.Done():
	}
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := w.server.Shutdown(closing); err != nil {
		return errors.Join(err, w.server.Close(), <-served)
	}
	return <-served
}
