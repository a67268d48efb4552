// Package codeflow gets a person's identity token from an identity provider. It uses OpenID Connect's code flow
// with PKCE and a redirect to loopback, as a public application. Only the cluster verifies the token.
package codeflow

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/network/openid"
)

const (
	callbackPath   = "/callback"
	requestTimeout = 30 * time.Second
	personTimeout  = 10 * time.Minute
)

var errWrongState = errors.New("this address does not belong to the running login, since its state differs")

// Flow is one login.
type Flow struct {
	Issuer, App string
	Nonce       string // the provider copies it into the token

	Open   func(address string) // sends the person to the provider
	Pasted io.Reader            // lines with the redirect's address, from a browser that cannot reach this machine
	Warn   func(line string)

	Transport http.RoundTripper // nil: the default one
}

// Run returns the identity token. It drops the access token and any refresh token.
func (f Flow) Run(ctx context.Context) (string, error) {
	endpoint, err := f.discoverEndpoint(ctx)
	if err != nil {
		return "", cmdenv.WithExitCode(cmdenv.ExitUnreachable, err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	config := oauth2.Config{
		ClientID: f.App, Endpoint: endpoint, Scopes: []string{"openid", "email"},
		RedirectURL: "http://" + listener.Addr().String() + callbackPath,
	}
	redirects := redirects{state: rand.Text(), first: make(chan url.Values, 1)}
	defer redirects.serve(listener)()
	verifier := oauth2.GenerateVerifier()
	f.Open(config.AuthCodeURL(redirects.state, oauth2.S256ChallengeOption(verifier), oauth2.SetAuthURLParam("nonce", f.Nonce)))
	go redirects.readPasted(f.Pasted, f.Warn) // a read of standard input cannot be interrupted, so it ends with the process

	code, err := redirects.awaitCode(ctx)
	if err != nil {
		return "", err
	}
	return f.exchangeCode(ctx, config, code, verifier)
}

func (f Flow) discoverEndpoint(ctx context.Context) (oauth2.Endpoint, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	provider, err := openid.Discover(ctx, f.Transport, f.Issuer)
	if err != nil {
		return oauth2.Endpoint{}, err
	}
	for _, address := range []string{provider.AuthURL, provider.TokenURL} {
		if _, err := url.Parse(address); err != nil || !strings.HasPrefix(address, "https://") {
			return oauth2.Endpoint{}, errors.New("the provider names no https addresses for the code flow")
		}
	}
	return oauth2.Endpoint{AuthURL: provider.AuthURL, TokenURL: provider.TokenURL, AuthStyle: oauth2.AuthStyleInParams}, nil
}

func (f Flow) exchangeCode(ctx context.Context, config oauth2.Config, code, verifier string) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, oauth2.HTTPClient, openid.NewClient(f.Transport)), requestTimeout)
	defer cancel()
	token, err := config.Exchange(ctx, code, oauth2.VerifierOption(verifier))
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // its own text may quote the whole answer
		return "", cmdenv.RefusedError("the provider refuses the code with status %d, %.100q, %.300q: weir must be a public application there",
			refusal.Response.StatusCode, refusal.ErrorCode, refusal.ErrorDescription)
	}
	if err != nil {
		return "", cmdenv.WithExitCode(cmdenv.ExitUnreachable, err)
	}
	identity, _ := token.Extra("id_token").(string)
	if identity == "" {
		return "", cmdenv.RefusedError("the provider has sent no identity token: allow the scope openid for weir's application")
	}
	return identity, nil
}

// redirects waits for the provider's redirect. Any web page can make a browser call the port, so one with
// the wrong state ends nothing.
type redirects struct {
	state string
	first chan url.Values
}

func (r redirects) accept(query url.Values) error {
	if subtle.ConstantTimeCompare([]byte(query.Get("state")), []byte(r.state)) != 1 {
		return errWrongState
	}
	select {
	case r.first <- query:
	default:
	}
	return nil
}

// serve takes redirects from a browser, until stop is called.
func (r redirects) serve(listener net.Listener) (stop func()) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+callbackPath, func(w http.ResponseWriter, req *http.Request) {
		if err := r.accept(req.URL.Query()); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		_, _ = io.WriteString(w, "You can close this page. Your terminal says whether you are logged in.\n") // the browser may have gone
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: requestTimeout}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // if it fails, the person can still paste the address
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second) // lets the page reach the browser
		defer cancel()
		_ = server.Shutdown(ctx)
		_ = server.Close()
		serving.Wait()
	}
}

func (r redirects) readPasted(input io.Reader, warn func(string)) {
	for lines := bufio.NewScanner(input); lines.Scan(); {
		text := strings.TrimSpace(lines.Text())
		if text == "" {
			continue
		}
		if address, err := url.Parse(text); err == nil && r.accept(address.Query()) == nil {
			return
		}
		warn(errWrongState.Error() + ": paste the whole address of the last page")
	}
}

func (r redirects) awaitCode(ctx context.Context) (string, error) {
	select {
	case query := <-r.first:
		if query.Get("code") == "" {
			return "", cmdenv.RefusedError("the provider refuses with %.100q, %.300q", query.Get("error"), query.Get("error_description"))
		}
		return query.Get("code"), nil
	case <-time.After(personTimeout):
		return "", cmdenv.RefusedError("nobody has logged in within %.0f minutes: run weir login again", personTimeout.Minutes())
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}
