//go:build linux

package git

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// listen hands each connection on loopback to answer, which closes it.
func listen(t *testing.T, answer func(*net.TCPConn)) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	var group sync.WaitGroup
	group.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			group.Go(func() { answer(conn.(*net.TCPConn)) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		group.Wait()
	})
	return l.Addr().String()
}

// A git daemon serves git:// addresses.
func TestFetchOverGitProtocol(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	hidden := r.commitAndPush("file", "one")
	tip := r.commitAndPush("file", "two")
	url := "git://" + listen(t, func(conn *net.TCPConn) {
		defer conn.Close()
		socket, err := conn.File()
		if err != nil {
			t.Error(err)
			return
		}
		defer socket.Close()
		git := exec.Command("git", "daemon", "--inetd", "--export-all", "--base-path="+s.root)
		git.Stdin, git.Stdout = socket, socket
		_ = git.Run() // it fails where a repository is not there
	})
	dir, _ := b.mustCheckout(t, url+"/project.git", tip)
	wantFile(t, dir, "file", "two")
	dir, _ = b.mustCheckout(t, url+"/project.git", hidden)
	wantFile(t, dir, "file", "one")
	_, _, err := b.checkout(t.Context(), url+"/no-such.git", tip)
	wantFailure(t, err, "no-such.git", "not exported")
}

// daemon is the uid of the user daemon. The user nobody will not do: in a user namespace, root's files
// would appear to be its own.
const daemon = 1

const sshURL, sshCommit = "GITSOURCE_TEST_URL", "GITSOURCE_TEST_COMMIT"

// Workers of any user can fetch with the ssh program, when it is configured machine-wide in files
// that root owns.
func TestOverSSH(t *testing.T) {
	testenv.NeedRoot(t)
	s := newServer(t)
	commit := s.repo(t, "project").commitAndPush("file", "over ssh")
	for _, uid := range []int{0, daemon} {
		t.Run(fmt.Sprintf("user %d", uid), func(t *testing.T) {
			etc := t.TempDir()
			address := serveSSH(t, etc, uid)
			self, err := os.Open("/proc/self/exe")
			testenv.Must(t, err)
			defer self.Close()
			user := strconv.Itoa(uid)
			cmd := exec.Command("unshare", "--mount", "sh", "-ec",
				`mount --bind "$1" /etc/ssh; exec setpriv --reuid "$2" --regid "$2" --clear-groups /proc/self/fd/3 -test.v -test.run '^TestAsSomebodyOverSSH$'`,
				"sh", etc, user)
			cmd.Dir, cmd.ExtraFiles = "/", []*os.File{self}
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + tempDirFor(t, uid), testenv.FullForm,
				sshURL + "=ssh://git@" + address + s.root + "/project.git", sshCommit + "=" + commit}
			out, err := cmd.CombinedOutput()
			if err != nil || !strings.Contains(string(out), "--- PASS") {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

// TestAsSomebodyOverSSH is the part of TestOverSSH that runs as a worker's user.
func TestAsSomebodyOverSSH(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	url := os.Getenv(sshURL)
	if url == "" {
		t.Skip("TestOverSSH runs it")
	}
	b := newConfiguredFixture(t, Config{Clients: allClients})
	t.Logf("commands run in a %s", b.runner.Mode)
	dir, _ := b.mustCheckout(t, url, os.Getenv(sshCommit))
	wantFile(t, dir, "file", "over ssh")
	_, _, err := b.checkout(t.Context(), url+"-not", os.Getenv(sshCommit))
	wantFailure(t, err, "does not appear to be a git repository")
}

func tempDirFor(t *testing.T, uid int) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir-git")
	testenv.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	testenv.Must(t, errors.Join(os.Chmod(dir, 0o711), os.Chown(dir, uid, uid)))
	return dir
}
