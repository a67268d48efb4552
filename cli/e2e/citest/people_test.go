//go:build linux

package citest

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"

	"golang.org/x/oauth2"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv/issuertest"
)

// provider is an identity provider at which a person is always logged in. Its code is the query that asked for it.
type provider struct {
	*issuertest.Issuer
	server *httptest.Server
	person atomic.Pointer[issuertest.Claims]
}

func (w *loginWorld) startProvider() *provider {
	p := &provider{Issuer: issuertest.New("")}
	mux := http.NewServeMux()
	mux.Handle("/", p.Issuer)
	mux.HandleFunc("POST /token", func(out http.ResponseWriter, r *http.Request) {
		asked, _ := url.ParseQuery(r.FormValue("code"))
		if oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) != asked.Get("code_challenge") {
			http.Error(out, "wrong verifier", http.StatusBadRequest)
			return
		}
		claims := issuertest.Claims{"nonce": asked.Get("nonce")}
		maps.Copy(claims, *p.person.Load())
		out.Header().Set("Content-Type", "application/json")
		json.NewEncoder(out).Encode(map[string]string{"access_token": "unused", "id_token": p.Sign(r.FormValue("client_id"), claims)})
	})
	p.server = httptest.NewUnstartedServer(mux)
	p.URL = "https://" + p.server.Listener.Addr().String()
	p.server.StartTLS()
	w.Cleanup(p.server.Close)
	writeFile(w.TB, w.Path("provider.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.server.Certificate().Raw})))
	writeFile(w.TB, w.Path("provider-keys.json"), string(p.Keys()))
	return p
}

var addressToOpen = regexp.MustCompile(`(https://\S+/authorize\?\S+)\n`)

// logInAs runs weir login, and plays the browser. It first delivers a redirect with the wrong state.
func (w *loginWorld) logInAs(p *provider, person issuertest.Claims, pastes bool, args ...string) weirtest.Result {
	p.person.Store(&person)
	cmd := w.WeirCommand("", append([]string{"login"}, args...)...)
	cmd.Env = []string{"HOME=" + w.Path("home"), "SSL_CERT_FILE=" + w.Path("provider.pem")} // without PATH, no browser opens
	var log weirtest.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	input, err := cmd.StdinPipe()
	w.Must(err)
	w.Must(cmd.Start())
	w.WaitUntil("the address to open", func() bool { return addressToOpen.MatchString(log.String()) })
	address, err := url.Parse(addressToOpen.FindStringSubmatch(log.String())[1])
	w.Must(err)
	for _, step := range []struct {
		state, code string
		status      int
	}{{"wrong", "a stranger's", http.StatusBadRequest}, {address.Query().Get("state"), address.RawQuery, http.StatusOK}} {
		redirect := address.Query().Get("redirect_uri") + "?" + url.Values{"state": {step.state}, "code": {step.code}}.Encode()
		if pastes {
			fmt.Fprintln(input, redirect)
			continue
		}
		reply, err := http.Get(redirect)
		w.Must(err)
		reply.Body.Close()
		if reply.StatusCode != step.status {
			w.Errorf("the redirect with the state %s gets status %d", step.state, reply.StatusCode)
		}
	}
	_ = cmd.Wait() // the exit code tells
	return weirtest.Result{Err: log.String(), Code: cmd.ProcessState.ExitCode()}
}

func (w *loginWorld) checkPeople() {
	p := w.startProvider()
	asPerson := func(variables ...string) weirtest.Result {
		return w.runWith(append(variables, "WEIR_CAPABILITY="), "submit", "--pool", pool, "--", "true")
	}
	w.require(w.runWith(nil, "login"), 2, "needs the cluster's public line")
	w.require(w.runWith(nil, "login", w.line), 2, "no public line for people")
	w.RunAsAdmin("client", "add", "ada", "--no-cap")
	w.RunAsAdmin("cap", "create", "submit", "--issuer", p.URL, "--issuer-keys", "provider-keys.json", "--app", "weir-app",
		"--claim", "email=ada@example.org", "--client", "ada", "--pool", pool)
	line := strings.TrimSpace(w.RunAsAdmin("cap", "public"))

	ada := issuertest.Claims{"sub": "1", "email": "ada@example.org", "email_verified": true}
	w.require(w.logInAs(p, ada.With("nonce", "of another login"), false, line), 4, "wrong nonce")
	w.require(w.logInAs(p, ada.With("email_verified", false), false, line), 4, `email_verified="false"`)
	w.require(asPerson(), 2, "no capability")

	w.require(w.logInAs(p, ada, false, line), 0, "client ada (capability cap-7) for 24 hours: ada@example.org")
	file := w.Path("home", ".config", "weir", "login.cap")
	first := readFile(w.TB, file)
	w.require(w.logInAs(p, ada, true), 0, "its state differs")
	if readFile(w.TB, file) == first {
		w.Error("the second login has the token of the first")
	}
	r := asPerson()
	w.require(r, 0, "")
	w.require(w.tryAsAdmin("job", "show", jobNumber.FindStringSubmatch(r.Err)[1]), 0, "ada@example.org")
	w.require(asPerson("CI=true"), 2, "no capability")
	w.RunAsAdmin("cap", "revoke", "cap-7")
	w.require(asPerson(), 4, "cap-7 was revoked")
}
