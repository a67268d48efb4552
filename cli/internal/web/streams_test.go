package web

import (
	"errors"
	"net/http"
	"net/netip"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// An anonymous visitor uses up only the streams of their own address.
func TestStreamLimitIsPerAddress(t *testing.T) {
	p := &sessionStore{options: Options{BaseURL: "https://ci.example.org", Public: true, Proxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}}
	var s streamLimiter
	enter := func(from string, forwarded ...string) error {
		v, err := p.identifyViewer(&http.Request{RemoteAddr: from + ":1", Header: http.Header{"X-Forwarded-For": forwarded}})
		testenv.Must(t, err)
		_, err = s.acquireStream(v.streams)
		return err
	}
	for range maxStreamsPerAddress {
		testenv.Must(t, errors.Join(enter("192.0.2.1"), enter("[2001:db8::1]")))
	}
	for _, c := range []struct {
		from      string
		forwarded []string
		want      error
	}{
		{"192.0.2.1", nil, errTooManyStreams},
		{"192.0.2.2", nil, nil},
		{"192.0.2.1", []string{"192.0.2.2"}, errTooManyStreams},
		{"10.0.0.1", []string{"192.0.2.2"}, nil},
		{"10.0.0.1", []string{"192.0.2.2, 192.0.2.1"}, errTooManyStreams},
		{"10.0.0.1", []string{"192.0.2.2", "192.0.2.1, 10.0.0.2"}, errTooManyStreams},
		{"10.0.0.1", []string{"192.0.2.1, unknown"}, nil},
		{"[2001:db8::2]", nil, errTooManyStreams},
		{"[2001:db8:1::1]", nil, nil},
	} {
		if err := enter(c.from, c.forwarded...); !errors.Is(err, c.want) {
			t.Errorf("from %s for %q: %v; want %v", c.from, c.forwarded, err, c.want)
		}
	}
}
