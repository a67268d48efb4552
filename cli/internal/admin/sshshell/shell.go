// Package sshshell runs scripts as root on another machine, through the user's own ssh and its
// configuration.
//
// It keeps a single connection to a single remote sh. So the user is asked for each password only
// once, and the login shell has nothing to interpret. Scripts and files are sent on standard input,
// never in arguments. If the connection breaks, sh lets the running script finish and then removes
// its directory.
package sshshell

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/internal/text/tail"
)

// The protocol: each command that is sent to the remote sh ends by printing a random marker, followed by a
// short reply such as an exit code. Everything before the marker is the command's output.

const (
	loginTimeout = 3 * time.Minute // the user may have to type a passphrase
	closeTimeout = 2 * time.Second
	maxOutput    = 32 << 10 // bytes kept of the output of a script or of ssh
)

// AskPassword returns the password for sudo. isRetry means that sudo has refused the last one.
type AskPassword func(isRetry bool) (string, error)

// Shell is a root shell on another machine. It is not safe for concurrent use.
type Shell struct {
	// Dir is a new directory on the machine that only root may enter, and in which programs can run.
	// Scripts start in it.
	Dir string

	ssh       *exec.Cmd
	in        io.WriteCloser
	out       *bufio.Reader
	complaint tail.Writer // ssh's standard error; read it only after endSSH
	marker    string      // marks our replies among the output of login scripts and programs
	kill      context.CancelCauseFunc
	ctx       context.Context
	hasEnded  bool
}

// Open logs in, and becomes root with sudo if necessary. The caller must call Close.
func Open(ctx context.Context, d Destination, ask AskPassword) (*Shell, error) {
	s, err := openShell(ctx, d, ask, false)
	if err != nil && strings.Contains(err.Error(), "must have a tty") { // sudo is configured with requiretty
		return openShell(ctx, d, ask, true)
	}
	return s, err
}

func openShell(ctx context.Context, d Destination, ask AskPassword, hasTerminal bool) (_ *Shell, err error) {
	s := &Shell{marker: "weir-" + rand.Text(), complaint: tail.Writer{Limit: maxOutput}}
	s.ctx, s.kill = context.WithCancelCause(ctx)
	// These commands mean the same in every login shell, including fish and csh.
	terminal := "-T"
	command := "sh -c 'echo " + s.marker + " login; exec sh'"
	if hasTerminal {
		terminal = "-tt"
		command = "sh -c 'stty raw -echo; echo " + s.marker + " login; cat | sh 2>&1 | cat'"
	}
	s.ssh = exec.CommandContext(s.ctx, "ssh", slices.Concat(d.options,
		[]string{terminal, "-e", "none", "-o", "RemoteCommand=none", "-o", "ClearAllForwardings=yes", "--", d.Text, command})...)
	s.ssh.Stderr = &s.complaint
	s.ssh.WaitDelay = time.Second // a ControlMaster or ProxyCommand may keep the pipe open
	if hasTerminal {
		endWithCaller(s.ssh)
	}
	var out io.ReadCloser
	if s.in, err = s.ssh.StdinPipe(); err == nil {
		out, err = s.ssh.StdoutPipe()
	}
	if err == nil {
		err = s.ssh.Start()
	}
	if err != nil {
		s.kill(nil)
		return nil, fmt.Errorf("start ssh: %w", err)
	}
	s.out = bufio.NewReader(out)
	context.AfterFunc(s.ctx, func() { _ = out.Close() }) // unblocks a read while ssh's children keep the pipe open
	if err = s.awaitLogin(); err == nil {
		err = s.becomeRoot(ask)
	}
	if err == nil {
		err = s.makeDir()
	}
	if err != nil {
		s.endSSH()
		return nil, err
	}
	return s, nil
}

func (s *Shell) awaitLogin() error {
	late := time.AfterFunc(loginTimeout, func() {
		s.kill(fmt.Errorf("no shell after %v: check that no login script waits for input", loginTimeout))
	})
	defer late.Stop()
	if _, _, err := s.readReply(); err != nil {
		return fmt.Errorf("cannot log in: %w", err)
	}
	return nil
}

// becomeRoot replaces the remote sh with one that runs as root. sudo's prompt is set to the marker and
// "password", so it arrives as a reply. The root shell replies "root".
func (s *Shell) becomeRoot(ask AskPassword) error {
	reply, _, err := s.sendLine(fmt.Sprintf(`{ exec 2>&1; export LC_ALL=C; [ "$(id -u)" != 0 ] || exec %[1]s; exec sudo -S -p '%[2]s password
' %[1]s; }`, "sh -c 'echo "+s.marker+" root; exec sh'", s.marker))
	for isRetry := false; err == nil && reply == "password"; isRetry = true {
		var password string
		if password, err = ask(isRetry); err == nil {
			reply, _, err = s.sendLine(password)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot become root: %w", err)
	}
	return nil
}

// makeDir sets up the shell's environment and creates s.Dir. It tries several parent directories,
// because many machines mount /tmp, or /var/tmp too, with noexec. It also removes directories left
// by earlier shells that were killed, for example by a power cut or by sudo when its terminal
// closed.
func (s *Shell) makeDir() error {
	reply, output, err := s.sendLine(`{ export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin; umask 022; dir=
trap '' HUP PIPE; trap 'rm -rf "$dir"' EXIT
for parent in /var/tmp /tmp /usr/local /var/lib; do
	for old in "$parent"/weir-setup.??????????; do
		[ -L "$old" ] || [ ! -O "$old" ] || [ ! -s "$old/shell-pid" ] || [ -d "/proc/$(cat "$old/shell-pid")" ] || rm -rf "$old"
	done
	dir=$(mktemp -d "$parent/weir-setup.XXXXXXXXXX") && cd "$dir" && echo $$ >shell-pid && echo : >probe && chmod 700 probe && ./probe && break
	cd /; rm -rf "$dir"; dir=
done; echo "` + s.marker + ` $dir"; }`)
	s.Dir = reply
	if err == nil && reply == "" {
		err = fmt.Errorf("found no directory in which root can write and run a program:\n%s", output)
	}
	return err
}

// explainUnwritableDir runs after each script. If the script failed and its directory is not
// writable, it says so, because the script's own error message is then lost.
const explainUnwritableDir = `[ $code = 0 ] || (echo >room && rm room) 2>/dev/null || echo "cannot write to $dir: its disk is full, or it was deleted"`

// Run runs a script with sh -e and returns its output. If the script fails, the output becomes the
// error's text.
func (s *Shell) Run(script string) (string, error) {
	code, output, err := s.sendLine(
		fmt.Sprintf("{ (set -e\n%s\n) </dev/null >output 2>&1; code=$?; cat output; %s; echo \"%s $code\"; }",
			script, explainUnwritableDir, s.marker))
	switch {
	case err != nil:
		return "", fmt.Errorf("lost the connection: %w", err)
	case code != "0" && output == "":
		return "", fmt.Errorf("a command has failed with exit code %s", code)
	case code != "0":
		return "", errors.New(output)
	}
	return output, nil
}

// TryLock locks a file on the machine until this shell ends. It returns "" on success, or the pid
// of the other shell that holds the lock. A shell can hold only one lock.
func (s *Shell) TryLock(file string) (holder string, err error) {
	// Open the file in the long-lived shell itself, not in a subshell as Run would. The "command"
	// prefix keeps sh from exiting if the open fails.
	reply, output, err := s.sendLine(
		fmt.Sprintf(`{ (umask 077; : >>%[1]s) && command exec 9>>%[1]s && flock -n -E 75 9 && echo $$ >%[1]s; echo "%[2]s $? $(cat %[1]s)"; }`,
			shellquote.Word(file), s.marker))
	code, holder, _ := strings.Cut(reply, " ")
	switch {
	case err != nil:
		return "", fmt.Errorf("lost the connection: %w", err)
	case code == "0":
		return "", nil
	case code == "75":
		return cmp.Or(holder, "unknown"), nil
	}
	return "", fmt.Errorf("lock %s: %s", file, output)
}

// Upload writes size bytes to an executable file in Dir.
func (s *Shell) Upload(name string, data io.Reader, size int64) error {
	// sh reads ahead on its input, so wait for "ready" before sending the bytes. If the disk is
	// full, the second cat discards the remaining bytes, which sh would otherwise run as commands.
	_, _, err := s.sendLine(
		fmt.Sprintf(`{ echo %[1]s ready; head -c %[2]d | { cat >%[3]s; code=$?; cat >/dev/null; exit $code; } && chmod 755 %[3]s; echo "%[1]s $?"; }`,
			s.marker, size, shellquote.Word(name)))
	if err == nil {
		if _, err = io.CopyN(s.in, data, size); err != nil {
			s.endSSH()
			err = errors.Join(err, s.explainEnd(""))
		}
	}
	var code, output string
	if err == nil {
		code, output, err = s.readReply()
	}
	if err == nil && code != "0" {
		err = errors.New(output)
	}
	if err != nil {
		return fmt.Errorf("copy %s to %s: %w", name, s.Dir, err)
	}
	return nil
}

// Close removes Dir, and ends the connection.
func (s *Shell) Close() {
	if !s.hasEnded {
		// if this fails, the shell's exit trap removes the directory
		_, _, _ = s.sendLine(`{ cd /; rm -rf "$dir"; echo ` + s.marker + " closed; exit; }")
	}
	s.endSSH()
}

// endSSH waits for ssh to exit, and kills it if it does not.
func (s *Shell) endSSH() {
	if s.hasEnded {
		return
	}
	s.hasEnded = true
	_ = s.in.Close() // fails only if ssh has already exited
	late := time.AfterFunc(closeTimeout, func() { s.kill(nil) })
	defer late.Stop()
	_ = s.ssh.Wait() // ssh's messages explain more than its exit code
	s.kill(nil)
}

// sendLine sends a line to the shell and reads the reply. Callers put commands in braces, so that
// sh does not run a command that has arrived only in part.
func (s *Shell) sendLine(line string) (reply, output string, err error) {
	_, _ = io.WriteString(s.in, line+"\n") // if ssh has exited, readReply reports why
	return s.readReply()
}

// readReply reads up to the next marker. It returns the rest of the marker's line (reply), and the
// output before the marker (output).
func (s *Shell) readReply() (reply, output string, err error) {
	read := tail.Writer{Limit: maxOutput}
	for {
		piece, err := s.out.ReadSlice('\n')
		_, _ = read.Write(piece) // never fails
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		}
		if err != nil {
			s.endSSH()
			return "", "", s.explainEnd(cleanOutput(read.String()))
		}
		if before, reply, isOurs := strings.Cut(read.String(), s.marker+" "); isOurs {
			return strings.TrimSpace(reply), cleanOutput(before), nil
		}
	}
}

// explainEnd returns an error that says why ssh has ended. Its text is the last lines of output
// from the remote side and from ssh.
func (s *Shell) explainEnd(output string) error {
	if cause := context.Cause(s.ctx); !errors.Is(cause, context.Canceled) {
		return cause
	}
	lines := strings.Split(strings.TrimSpace(output+"\n"+cleanOutput(s.complaint.String())), "\n")
	if text := strings.Join(lines[max(0, len(lines)-5):], "\n"); text != "" {
		return errors.New(text)
	}
	return fmt.Errorf("ssh has ended (%v)", s.ssh.ProcessState)
}

// cleanOutput removes a terminal's carriage returns from a text, and the white space around it.
func cleanOutput(text string) string { return strings.TrimSpace(strings.ReplaceAll(text, "\r", "")) }
