//go:build linux

package git

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestProxyThatRefusesItsLoginIsNamed(t *testing.T) {
	testenv.Slow(t, "needs tinyproxy")
	tinyproxy := testenv.Need(t, "tinyproxy", "tinyproxy-bin")
	dir, proxy, server := t.TempDir(), findAddress(t), findAddress(t)
	_, port, _ := net.SplitHostPort(proxy)
	write(t, dir+"/proxy.conf", "Listen 127.0.0.1\nPort "+port+"\nBasicAuth robot another\nLogLevel Critical\n")
	startDaemon(t, proxy, tinyproxy, "-d", "-c", dir+"/proxy.conf")
	write(t, dir+"/gitconfig", fmt.Sprintf("[http]\nproxy = 127.0.0.1:1\n[http \"https://%s\"]\nproxy = robot:sesame@%s\n", server, proxy))
	refusal := "proxy " + proxy + " refuses this worker's login"
	for _, c := range []struct{ scheme, variable, want string }{
		{"https", "all_proxy=http://robot:sesame@" + proxy, refusal},
		{"https", "GIT_CONFIG_GLOBAL=" + dir + "/gitconfig", refusal},
		{"http", "all_proxy=" + proxy, refusal},
		{"https", "all_proxy=http://robot@" + proxy, "could not read Password for 'http://" + proxy},
	} {
		b := newConfiguredFixture(t, Config{Env: []string{"PATH=" + os.Getenv("PATH"), c.variable}})
		_, log, err := b.checkout(t.Context(), c.scheme+"://"+server+"/project.git", strings.Repeat("a", 40))
		for _, text := range []string{log, fmt.Sprint(err)} {
			if !strings.Contains(text, c.want) || strings.Contains(text, "robot") || strings.Contains(text, "sesame") {
				t.Errorf("%s with %s: %q", c.scheme, c.variable, text)
			}
		}
	}
}

func TestDescribeProxy(t *testing.T) {
	for proxy, want := range map[string]string{
		"proxy.example.org":                          "proxy.example.org:1080",
		"https://u:p@proxy.example.org/":             "proxy.example.org:443",
		"http://u@corp:100% #/@proxy.example.org:81": "proxy.example.org:81",
		"socks5h://u:p@[::1]:9":                      "[::1]:9",
		"u:sesame":                                   "",
		"":                                           "",
	} {
		if got := describeProxy(proxy); got != want {
			t.Errorf("%q: %q, want %q", proxy, got, want)
		}
	}
}
