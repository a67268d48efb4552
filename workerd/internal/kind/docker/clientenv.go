//go:build linux

package docker

import (
	"cmp"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// systemCertificateDirs are where Go programs on Linux look for CAs unless SSL_CERT_DIR is set.
const systemCertificateDirs = "/etc/ssl/certs:/etc/pki/tls/certs"

// readProxyVariable reads a variable as Go programs do, such as the engines' clients.
func readProxyVariable(name string) string {
	return cmp.Or(os.Getenv(name), os.Getenv(strings.ToLower(name)))
}

func hasProxy() bool {
	return readProxyVariable("HTTPS_PROXY") != "" || readProxyVariable("HTTP_PROXY") != ""
}

// tokenEnv returns the worker's variables that the engine's client needs to fetch a registry's token.
// The client reaches the engine at engineAddr without the proxy.
func (r Request) tokenEnv(engineAddr string) []string {
	env := certificateEnv()
	if !r.UsesProxy {
		return env
	}
	for _, name := range []string{"HTTPS_PROXY", "HTTP_PROXY"} {
		env = append(env, name+"="+readProxyVariable(name))
	}
	return append(env, "NO_PROXY="+strings.Trim(readProxyVariable("NO_PROXY")+","+findEngineHost(engineAddr), ","))
}

// findEngineHost returns the HOST[:PORT] of an engine's address; "" for a socket in the file system.
func findEngineHost(addr string) string {
	if !strings.Contains(addr, "://") { // docker takes that for TCP
		addr = "tcp://" + addr
	}
	u, err := url.Parse(addr)
	switch {
	case err != nil:
		return ""
	case u.Port() == "":
		return u.Hostname()
	}
	return u.Host
}

// certificateEnv returns the worker's CAs. They add to those of the system, which a client trusts without them.
func certificateEnv() (env []string) {
	absolute := func(path string) string { // the client runs in another directory
		full, _ := filepath.Abs(path)
		return cmp.Or(full, path)
	}
	if file := os.Getenv("SSL_CERT_FILE"); file != "" {
		env = append(env, "SSL_CERT_FILE="+absolute(file))
	}
	dirs := ""
	for _, dir := range filepath.SplitList(os.Getenv("SSL_CERT_DIR")) {
		if dir != "" {
			dirs += absolute(dir) + ":"
		}
	}
	if dirs != "" {
		env = append(env, "SSL_CERT_DIR="+dirs+systemCertificateDirs)
	}
	return env
}
