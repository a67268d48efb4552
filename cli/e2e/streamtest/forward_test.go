//go:build linux && !quick

package streamtest

import (
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

const sharedNetworkWarning = "another job or program there may answer"

func TestForward(t *testing.T) {
	startWorld(t, 3, 4).runSubtests(map[string]func(*world){
		"failover": testForwardThroughFailover, "running-job": testForwardIntoRunningJob, "mistakes": testForwardMistakes,
		"relay": testRelayIsAProcessOfTheJob, "rights": testForwardRights, "revocation": testForwardRevocation,
	})
}

func (w *world) findFreePort() string {
	addresses, err := local.FreePorts("127.0.0.1", 1)
	w.Must(err)
	return strings.TrimPrefix(addresses[0], "127.0.0.1:")
}

// startEchoServer starts an echo server on the loopback interface, which jobs on the host share,
// and returns its port.
func (w *world) startEchoServer() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	w.Must(err)
	var serving sync.WaitGroup
	w.Cleanup(func() { listener.Close(); serving.Wait() })
	serving.Go(func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			context.AfterFunc(w.Context(), func() { c.Close() })
			serving.Go(func() { _, _ = io.Copy(c, c); c.Close() })
		}
	})
	return strings.TrimPrefix(listener.Addr().String(), "127.0.0.1:")
}

func (w *world) dialForward(port string) net.Conn {
	c, err := net.Dial("tcp", "127.0.0.1:"+port)
	w.Must(err)
	w.Cleanup(func() { c.Close() })
	w.Must(c.SetDeadline(time.Now().Add(2 * time.Minute)))
	w.expectEcho(c, "hello")
	return c
}

func (w *world) expectEcho(c net.Conn, text string) {
	w.Helper()
	got := make([]byte, len(text))
	_, writeErr := io.WriteString(c, text)
	if _, err := io.ReadFull(c, got); err != nil || string(got) != text {
		w.Fatalf("sent %q, and got %q: %v", text, got, errors.Join(writeErr, err))
	}
}

func (w *world) expectReset(c net.Conn) {
	w.Helper()
	if _, err := io.ReadAll(c); !errors.Is(err, syscall.ECONNRESET) {
		w.Errorf("the connection has ended with %v, want a reset", err)
	}
}

// listForwards returns the details of the audit entries for a job's port forwards.
func (w *world) listForwards(job *pb.Job) (details []string) {
	audit, err := w.AdminClient.Admin().ListChanges(w.Context(), &pb.ListChangesRequest{Last: true, Limit: 100})
	w.Must(err)
	for _, c := range audit.Changes {
		if c.Action == "job.forward" && c.Target == fmt.Sprint(job.Id) {
			details = append(details, c.Detail)
		}
	}
	return details
}

func testForwardThroughFailover(w *world) {
	network, port, server := w.routeThroughProxies(), w.findFreePort(), w.startEchoServer()
	command, output := w.startSleeper("", "--forward", port+":"+server)
	var connections []net.Conn
	for range 20 {
		connections = append(connections, w.dialForward(port))
	}
	for _, fault := range []func(){func() { network.setDown(false) }, func() { w.killLeader()() }} {
		fault()
		for i, c := range append(connections, w.dialForward(port)) {
			w.expectEcho(c, fmt.Sprint("connection ", i))
		}
	}
	job := w.findLastJob()
	if got := w.listForwards(job); !slices.Equal(got, []string{"worker=w1 ports=" + server}) {
		w.Errorf("the audit has %q", got)
	}
	w.cancelJob(job)
	w.expectReset(connections[0])
	awaitExitCode(command)
	if strings.Count(output.String(), sharedNetworkWarning) != 1 || strings.Contains(output.String(), "no port") {
		w.Errorf("the command has printed %q", output)
	}
}

// startForwarder forwards a port into a running job without a command.
func (w *world) startForwarder(job *pb.Job, ports string) (*exec.Cmd, *weirtest.Buffer) {
	c, output := w.command(w.Binary, "exec", "--job", fmt.Sprint(job.Id), "--forward", ports), &weirtest.Buffer{}
	c.Stderr = output
	w.Must(c.Start())
	w.Cleanup(func() { _ = c.Wait() })
	w.WaitUntil("the forward", func() bool { return strings.Contains(output.String(), "forwarding into job") })
	return c, output
}

func testForwardIntoRunningJob(w *world) {
	job, port, server := w.startDetached("--allow-shell"), w.findFreePort(), w.startEchoServer()
	w.expect(fmt.Sprintf(
		`weir exec --job %d --forward %[2]s:%[3]s -- bash -c 'exec 3<>/dev/tcp/127.0.0.1/%[2]s; echo in >&3; head -n 1 <&3'`,
		job.Id, port, server),
		// The job shares this machine's network, so its command can connect to the forwarded local
		// port, as the user would.
		result{Out: "in\n", Err: sharedNetworkWarning})
	interrupted, _ := w.startForwarder(job, port+":"+server)
	c := w.dialForward(port)
	w.Must(interrupted.Process.Signal(os.Interrupt))
	w.expectReset(c)
	if code := awaitExitCode(interrupted); code != 130 || w.findLastJob().Outcome != nil {
		w.Errorf("exit code %d, and the job has ended with %v", code, w.findLastJob().Outcome)
	}
	outlived, output := w.startForwarder(job, port+":"+server)
	c = w.dialForward(port)
	w.cancelJob(job)
	w.expectReset(c)
	if code := awaitExitCode(outlived); code != 0 {
		w.Errorf("exit code %d after %q", code, output)
	}
	w.expect(fmt.Sprintf(`weir exec --job %d --forward %s`, job.Id, port), result{Code: 255, Err: "has finished"})
}

func testForwardMistakes(w *world) {
	before := w.findLastJob().GetId()
	for value, problem := range map[string]string{
		"0": "not valid", "65536": "not valid", "http": "not valid", "80:localhost:80": "not valid", "80 --forward 80:81": "twice",
		w.startEchoServer(): "address already in use",
	} {
		w.expect(`weir exec --forward `+value+` -- true`, result{Code: 255, Err: problem})
	}
	if w.findLastJob().GetId() != before {
		w.Error("a job was submitted")
	}
	_, output := w.startSleeper("", "--forward", w.findFreePort())
	w.WaitUntil("the loop to be refused", func() bool { return strings.Contains(output.String(), "needs no forwarding") })
}

func testRelayIsAProcessOfTheJob(w *world) {
	port, server := w.findFreePort(), w.startEchoServer()
	w.startSleeper("", "--forward", port+":"+server)
	c := w.dialForward(port)
	w.expect(fmt.Sprintf(`weir exec --job %d -- sh -c '
		relay=$(dirname $(grep -las "port-[r]elay.127.0.0.1:%s" /proc/[0-9]*/cmdline))
		describe() { grep -E "^(Uid|Gid|Groups|CapEff)" $1/status; cat $1/cgroup; }
		test "$(describe $relay)" = "$(describe /proc/$$)" && kill -KILL ${relay#/proc/}'`, w.findLastJob().Id, server), result{})
	w.expectReset(c)
	w.dialForward(port) // this connection starts a new relay in the job
}

func testForwardRights(w *world) {
	ports := w.findFreePort() + ":" + w.startEchoServer()
	forwardInto := func(job *pb.Job) string { return fmt.Sprintf(`weir exec --job %d --forward %s`, job.Id, ports) }
	w.expect(forwardInto(w.startDetached("")), result{Code: 255, Err: "--allow-shell"})

	w.Must(os.WriteFile(w.shared+"/secret", []byte("hunter2"), 0o600))
	w.expect(`weir exec --secret s:$SHARED/secret --forward `+ports+` -- true`, result{Code: 255, Err: "--allow-shell"})
	w.startSleeper("", "--secret", "s:"+w.shared+"/secret")
	w.expect(forwardInto(w.findLastJob()), result{Code: 255, Err: "--allow-shell"})

	job, other := w.startDetached("--allow-shell"), w.Path("other.cap")
	w.RunAsAdmin("client", "add", "other", "--file", other)
	for _, file := range []string{other, w.AdminFile} {
		if _, err := w.DialFile(file).AttachGuest(w.Context(), job, jobkind.NewForwardGuest([]uint32{1}),
			client.Console{}); client.Reason(err) != reason.Denied {
			w.Errorf("%s: %v", file, err)
		}
	}
	w.RunAsAdmin("pool", "set", "p", "--terminals=off")
	defer w.RunAsAdmin("pool", "set", "p", "--terminals=on")
	w.expect(forwardInto(job), result{Code: 255, Err: "forbids"})
	w.expect(`weir exec --forward `+ports+` -- echo ran`, result{Code: 255, Err: "forbids"})
}

func testForwardRevocation(w *world) {
	job, port, server := w.startDetached("--allow-shell"), w.findFreePort(), w.startEchoServer()
	w.user = w.Path("revoked.cap")
	w.RunAsAdmin("cap", "create", "submit", "--client", "me", "--note", "doomed", "--file", w.user)
	command, output := w.startForwarder(job, port+":"+server)
	c := w.dialForward(port)
	list, err := w.AdminClient.Admin().ListCapabilities(w.Context(), &pb.ListCapabilitiesRequest{})
	w.Must(err)
	doomed := slices.IndexFunc(list.Capabilities, func(c *pb.Capability) bool { return c.Note == "doomed" })
	w.RunAsAdmin("cap", "revoke", list.Capabilities[doomed].Id)
	w.expectReset(c)
	if code := awaitExitCode(command); code != 255 || !strings.Contains(output.String(), "revoked") {
		w.Errorf("exit code %d after %q", code, output)
	}
}

// fetchPage returns the body of a page, or the error.
func fetchPage(c *http.Client, port string) string {
	response, err := c.Get("http://127.0.0.1:" + port)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return string(body)
}

// Port forwarding reaches a job's web server in every network mode. Unless the job shares the
// worker's network, the worker's own loopback interface has a different server on the same port.
func TestForwardInEveryNetwork(t *testing.T) {
	testenv.NeedRoot(t)
	for _, name := range []string{"runc", "runsc", "slirp4netns", "busybox"} {
		testenv.Need(t, name, name)
	}
	w := startWorld(t, 1, 1)
	file, err := elf.Open(w.Binary)
	w.Must(err)
	defer file.Close()
	if file.Section(".interp") != nil {
		t.Skip("needs CGO_ENABLED=0")
	}
	containers := []string{"--allow-sandbox", "--registry-mirror", "docker.io=http://" + enginetest.ServeBusybox(t)}
	w.startWorker("runc", 1, append(containers, "--label", "engine=runc", "--isolate=false")...)
	w.startWorker("isolated", 1, append(containers, "--label", "engine=isolated", "--isolate", "--host-network", "private")...)
	w.startWorker("gvisor", 1, append(containers, "--label", "engine=gvisor", "--runtime", "runsc")...)
	tests := map[string]func(*world){"service": testForwardToServices}
	for _, c := range []struct {
		engine, flags, address string
		isShared               bool
	}{
		{"runc", "--network private", "[::1]", false},
		{"runc", "--image busybox", "127.0.0.1", false},
		{"runc", "--image busybox --network host", "127.0.0.1", true},
		{"isolated", "", "127.0.0.1", false},
		{"isolated", "--image busybox --user 1000", "[::1]", false},
		{"isolated", "--image busybox --network host", "127.0.0.1", false},
		{"gvisor", "--image busybox", "127.0.0.1", false},
		{"gvisor", "--image busybox --network private", "127.0.0.1", false},
	} {
		tests[c.engine+" "+c.flags] = func(w *world) {
			port, remote := w.findFreePort(), w.startEchoServer()
			if c.isShared {
				remote = w.findFreePort()
			}
			flags := append(strings.Fields(c.flags), "--label", "engine="+c.engine, "--forward", port+":"+remote)
			_, output := w.startSleeper("echo job >index.html; busybox httpd -p '"+c.address+":"+remote+"'", flags...)
			page := fetchPage(&http.Client{}, port)
			if c.engine == "gvisor" { // In Debian's gVisor, busybox's httpd hangs up if the request is not there at its first read.
				w.WaitUntil("an answer", func() bool {
					page = fetchPage(&http.Client{}, port)
					return !strings.HasSuffix(page, "EOF")
				})
			}
			if page != "job\n" || strings.Contains(output.String(), sharedNetworkWarning) != c.isShared {
				w.Errorf("the page is %q, and the command has printed %q", page, output)
			}
		}
	}
	w.runSubtests(tests)
}

func testForwardToServices(w *world) {
	flags, ports := []string{"--image", "busybox", "--label", "engine=runc"}, map[string]string{}
	for name, address := range map[string]string{"all": "0.0.0.0:80", "eth": "$(ip -4 -o addr show eth0 | awk '{print $4}' | cut -d/ -f1):81"} {
		remote := address[len(address)-2:]
		ports[name] = w.findFreePort()
		flags = append(flags, "--service", name+"=busybox", "--service-port", name+":"+remote, "--forward", ports[name]+":"+remote,
			"--service-arg", name+":sh", "--service-arg", name+":-c", "--service-arg", name+":printf "+name+" >index.html; httpd -f -p "+address)
	}
	_, output := w.startSleeper("", flags...)
	for name, port := range ports {
		if page := fetchPage(&http.Client{}, port); page != name {
			w.Errorf("the page of service %s is %q, and the command has printed %q", name, page, output)
		}
	}
}
