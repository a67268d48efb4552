//go:build linux

package git

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/weirbuild/weir/internal/testenv"
)

// serveSSH starts an ssh server that runs commands for whoever has the key that it creates for the
// user uid. It writes the key and the ssh client's configuration to the directory etc.
func serveSSH(t *testing.T, etc string, uid int) (address string) {
	t.Helper()
	private, user := newKey(t)
	_, host := newKey(t)
	config := &ssh.ServerConfig{PublicKeyCallback: func(_ ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
		if !bytes.Equal(key.Marshal(), user.PublicKey().Marshal()) {
			return nil, errors.New("an unknown key")
		}
		return &ssh.Permissions{}, nil
	}}
	config.AddHostKey(host)
	address = listen(t, func(conn *net.TCPConn) {
		defer conn.Close()
		if err := answerSSH(conn, config); err != nil && !errors.Is(err, io.EOF) { // EOF: only the greeting was wanted
			t.Errorf("serve ssh: %v", err)
		}
	})
	for name, text := range map[string]string{
		"ssh_config":            "Include /etc/ssh/ssh_config.d/*.conf\n",
		"ssh_config.d/git.conf": "Host 127.0.0.1\n\tIdentityFile /etc/ssh/key\n",
		"ssh_known_hosts":       knownhosts.Line([]string{address}, host.PublicKey()) + "\n",
		"key":                   string(private),
	} {
		write(t, filepath.Join(etc, name), text)
	}
	key := filepath.Join(etc, "key")
	testenv.Must(t, errors.Join(os.Chmod(etc, 0o755), os.Chmod(key, 0o600), os.Chown(key, uid, uid)))
	return address
}

func newKey(t *testing.T) (private []byte, signer ssh.Signer) {
	t.Helper()
	_, key, err := ed25519.GenerateKey(rand.Reader)
	testenv.Must(t, err)
	block, err := ssh.MarshalPrivateKey(key, "")
	testenv.Must(t, err)
	if signer, err = ssh.NewSignerFromKey(key); err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(block), signer
}

// answerSSH serves one connection to its end.
func answerSSH(conn net.Conn, config *ssh.ServerConfig) error {
	_, sessions, requests, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return err
	}
	go ssh.DiscardRequests(requests) // ends with the connection
	for session := range sessions {
		channel, asked, err := session.Accept()
		if err != nil {
			return err
		}
		for request := range asked {
			var exec struct{ Command string }
			if request.Type != "exec" {
				_ = request.Reply(false, nil) // the connection may be gone
				continue
			}
			if err := errors.Join(ssh.Unmarshal(request.Payload, &exec), request.Reply(true, nil), runSSH(channel, exec.Command)); err != nil {
				return err
			}
		}
	}
	return nil
}

// runSSH runs a command and hands over its exit code.
func runSSH(channel ssh.Channel, command string) error {
	defer channel.Close()
	cmd := exec.Command("sh", "-c", command)
	cmd.Stdout, cmd.Stderr = channel, channel.Stderr()
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	go func() { // ends with the channel
		_, _ = io.Copy(input, channel)
		input.Close()
	}()
	if err := cmd.Run(); cmd.ProcessState == nil {
		return err
	}
	_, err = channel.SendRequest("exit-status", false, ssh.Marshal(struct{ Code uint32 }{uint32(cmd.ProcessState.ExitCode())}))
	return err
}
