package web

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"
)

const shutdownTimeout = 3 * time.Second

// Serve serves the pages until ctx ends. It uses TLS if cert is set.
func (s *Server) Serve(ctx context.Context, l net.Listener, cert, key string) error {
	ctx, stop := context.WithCancel(ctx)
	var parts sync.WaitGroup
	defer parts.Wait()
	defer stop()
	parts.Go(func() { s.sessions.runExpiry(ctx) })
	if o := s.options; o.BaseURL == "" || o.Public || o.UserHeader != "" {
		s.sessions.base.eventFeed() // start the feed now, so that the first page has charts
	}
	h := &http.Server{
		Handler: s.Handler(), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		BaseContext: func(net.Listener) context.Context { return ctx }, // ends open log streams on shutdown
	}
	parts.Go(func() {
		<-ctx.Done()
		ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
		defer cancel()
		if h.Shutdown(ctx) != nil {
			_ = h.Close() // a client is too slow
		}
	})
	var err error
	if cert != "" {
		err = h.ServeTLS(l, cert, key)
	} else {
		err = h.Serve(l)
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve the pages: %w", err)
}
