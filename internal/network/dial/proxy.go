package dial

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// ExtraTime returns how much longer than usual a connection may take. A proxy has to look up the
// node's name, perhaps with a silent name server, and connect to it.
func (d Dialer) ExtraTime() time.Duration {
	if d.Proxy == nil {
		return 0
	}
	return 6 * time.Second
}

// maxProxyAnswer limits the header of a proxy's answer, in bytes.
const maxProxyAnswer = 64 << 10

// ParseProxy reads [http://][USER:PASSWORD@]HOST[:PORT]. It returns nil for an empty text. Its
// error does not repeat the text, which may hold a password.
func ParseProxy(text string) (*url.URL, error) {
	if text == "" {
		return nil, nil
	}
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	invalid := errors.New("the proxy's address is invalid: " +
		"write http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with special characters of a password as %XX")
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" {
		return nil, invalid
	}
	if u.Scheme != "http" {
		return nil, fmt.Errorf("a proxy with %s:// is not supported: name an HTTP proxy, as in http://HOST:PORT", u.Scheme)
	}
	port := cmp.Or(u.Port(), "80")
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return nil, invalid
	}
	u.Host = net.JoinHostPort(u.Hostname(), port)
	return u, nil
}

func (d Dialer) dialThroughProxy(ctx context.Context, address string) (net.Conn, error) {
	conn, err := d.dialDirectly(ctx, d.Proxy.Host)
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err // unwrap, so that the message does not repeat the proxy's address
	}
	if err != nil {
		return nil, fmt.Errorf("proxy %s: %w", d.Proxy.Host, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // ends the wait for the answer
	err = requestTunnel(conn, address, d.Proxy.User)
	if !stop() {
		err = fmt.Errorf("no answer: %w", ctx.Err())
	}
	if err != nil {
		_ = conn.Close() // err is the error to report
		return nil, fmt.Errorf("proxy %s: %w", d.Proxy.Host, err)
	}
	return conn, nil
}

// requestTunnel sends an HTTP CONNECT request and reads the proxy's answer. The buffered read
// cannot consume bytes of the tunnel, because a node sends nothing until the client has begun.
func requestTunnel(conn net.Conn, address string, user *url.Userinfo) error {
	req := &http.Request{
		Method: http.MethodConnect,
		URL:    &url.URL{Opaque: address},
		Host:   address,
		Header: http.Header{"User-Agent": {"weir"}},
	}
	if user != nil {
		password, _ := user.Password()
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err := req.Write(conn); err != nil {
		return err
	}
	answer, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxProxyAnswer)), req)
	if err != nil {
		return fmt.Errorf("read its answer: %w", err)
	}
	advice := ""
	switch code := answer.StatusCode; {
	case code/100 == 2:
		return nil
	case code == http.StatusProxyAuthRequired:
		advice = ": check the user and the password in the proxy's address"
	case code == http.StatusForbidden:
		advice = ": it must allow CONNECT to this host and port"
	}
	return fmt.Errorf("it answered %d %s%s", answer.StatusCode, http.StatusText(answer.StatusCode), advice)
}
