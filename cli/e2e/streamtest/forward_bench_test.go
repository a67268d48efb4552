//go:build linux && !quick

package streamtest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// BenchmarkForward compares fetching a web page through weir's port forwarding and through ssh -L.
func BenchmarkForward(b *testing.B) {
	cluster := startWorld(b, 3, 4)
	ssh := cluster.startSSH()
	for name, size := range map[string]int{"10kB": 10_000, "1MB": 1_000_000} {
		page, rounds := strings.Repeat("x", size), min(500, 30_000_000/size)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, page) }))
		b.Cleanup(server.Close)
		remote := strings.TrimPrefix(server.URL, "http://127.0.0.1:")
		for _, node := range []string{"leader", "follower"} {
			for _, connection := range []string{"kept", "new"} {
				b.Run(node+"/"+name+"/"+connection, func(b *testing.B) {
					w := cluster.useNode(node == "leader")
					w.TB = b
					weirPort, sshPort := w.findFreePort(), w.findFreePort()
					w.startSleeper("", "--forward", weirPort+":"+remote)
					defer cluster.cancelAllJobs()
					// With a terminal, ssh sends small packets at once, as weir does.
					tunnel := w.command("sh", "-c", "exec "+ssh+" -tt -L "+sshPort+":127.0.0.1:"+remote+" sleep 600")
					w.Must(tunnel.Start())
					b.Cleanup(func() { _ = tunnel.Wait() })
					browser := &http.Client{Transport: &http.Transport{DisableKeepAlives: connection == "new"}}
					w.WaitUntil("ssh", func() bool { return fetchPage(browser, sshPort) == page })
					through := func(port string) func() {
						return func() {
							if got := fetchPage(browser, port); got != page {
								b.Fatalf("the page is %.200q", got)
							}
						}
					}
					compareMedians(b, rounds, 3, through(weirPort), through(sshPort))
				})
			}
		}
	}
}
