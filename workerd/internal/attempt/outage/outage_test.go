package outage

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var errDown = errors.New("connection refused")

func unavailableError() error { return &Error{Service: "git server git.example.org", Err: errDown} }

func TestDoRetriesUntilServiceIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		began := time.Now()
		err := Waiter{}.Do(t.Context(), &log, func(context.Context) error {
			if time.Since(began) < 2*time.Minute {
				return unavailableError()
			}
			return nil
		})
		if err != nil || time.Since(began) > 3*time.Minute {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		if lines := strings.Count(log.String(), "\n"); lines < 8 || lines > 30 ||
			!strings.Contains(log.String(), "git server git.example.org is unavailable: connection refused; trying again in ") {
			t.Errorf("%d lines in the log: %q", lines, log.String())
		}
	})
}

func TestDoGivesUpAfterLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := Waiter{Limit: time.Minute}.Do(t.Context(), io.Discard, func(context.Context) error { return unavailableError() })
		if away, ok := errors.AsType[*Error](err); !ok || !errors.Is(err, errDown) || away.After != time.Minute || time.Since(began) != time.Minute {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// A wrong address is reported quickly, without waiting for the outage limit.
func TestDoGivesUpOnUnknownHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := Waiter{}.Do(t.Context(), io.Discard, func(context.Context) error {
			return &Error{Service: "registry r.example.org", Err: &net.DNSError{Name: "r.example.org", IsNotFound: true}}
		})
		if none, ok := errors.AsType[*NoHostError](err); !ok || none.Host != "r.example.org" || time.Since(began) > time.Minute {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// Long work may run into two outages, and waits for each.
func TestDoResetsLimitAfterLongTry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		err := Waiter{}.Do(t.Context(), io.Discard, func(context.Context) error {
			tries++
			if tries == 4 {
				return nil
			}
			if tries > 1 {
				<-time.After(time.Hour) // a build that runs
			}
			return unavailableError()
		})
		if err != nil || tries != 4 {
			t.Errorf("after %d tries: %v", tries, err)
		}
	})
}

func TestDoReturnsOtherErrorsAtOnce(t *testing.T) {
	tries, refused := 0, errors.New("no such repository")
	err := Waiter{}.Do(t.Context(), io.Discard, func(context.Context) error { tries++; return refused })
	if err != refused || tries != 1 {
		t.Errorf("%d tries: %v", tries, err)
	}
}

func TestDoStopsOnCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cancelled := errors.New("job cancelled")
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(10*time.Second, func() { cancel(cancelled) })
		began := time.Now()
		err := Waiter{}.Do(ctx, io.Discard, func(context.Context) error { return unavailableError() })
		if !errors.Is(err, cancelled) || time.Since(began) != 10*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestProbeHTTPClassifiesResponses(t *testing.T) {
	code := 200
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(code)
	}))
	defer server.Close()
	for want, codes := range map[bool][]int{false: {200, 302, 401, 403, 404}, true: {429, 500, 502, 503, 504}} {
		for _, code = range codes {
			err := ProbeHTTP(t.Context(), "registry", server.URL)
			if _, away := errors.AsType[*Error](err); away != want || err != nil != want {
				t.Errorf("%d: %v", code, err)
			}
		}
	}
	server.Close()
	if _, away := errors.AsType[*Error](ProbeHTTP(t.Context(), "registry", server.URL)); !away {
		t.Error("a server that is down answers")
	}
	untrusted := httptest.NewTLSServer(http.NotFoundHandler())
	defer untrusted.Close()
	untrusted.Config.ErrorLog = nil
	err := ProbeHTTP(t.Context(), "registry", untrusted.URL)
	if _, away := errors.AsType[*Error](err); away || err == nil {
		t.Errorf("an unknown certificate: %v", err)
	}
}

func TestProbeWaitsForGreeting(t *testing.T) {
	for output, answers := range map[string]bool{"SSH-2.0-test\r\n": true, "Welcome\r\nSSH-2.0-test\r\n": true, "": false, "too many connections\r\n": false} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan struct{})
		go func() {
			defer close(served)
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				_, _ = io.WriteString(conn, output)
				conn.Close()
			}
		}()
		address := listener.Addr().String()
		if err := ProbeTCP(t.Context(), "git server", address, "SSH-"); err == nil != answers {
			t.Errorf("a server that says %q: %v", output, err)
		}
		if err := ProbeTCP(t.Context(), "git server", address, ""); err != nil {
			t.Errorf("a server that need not say anything: %v", err)
		}
		listener.Close()
		<-served
		if err := ProbeTCP(t.Context(), "git server", address, ""); err == nil {
			t.Error("a server that is down answers")
		}
	}
}
