//go:build linux

package supervise

import (
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// escapeAttributes returns attributes that detach a process as far as the mode in $MODE can still
// track it.
func escapeAttributes() *syscall.SysProcAttr {
	isGroup := os.Getenv("MODE") == ProcessGroup.String()
	return &syscall.SysProcAttr{Setsid: !isGroup, Setpgid: isGroup}
}

// roleStorm forks as fast as it can: each process starts two more, in sessions
// of their own, until the process table or a limit is reached.
func roleStorm() {
	for range 2 {
		cmd := roleCommand("storm", markVar+"="+os.Getenv(markVar), "MODE="+os.Getenv("MODE"), "DEPTH="+os.Getenv("DEPTH")+"x")
		cmd.SysProcAttr = escapeAttributes()
		if len(os.Getenv("DEPTH")) < 6 {
			_ = cmd.Start()
		}
	}
	<-time.After(time.Hour)
}

// roleHop is a chain: each process starts the next one and ends, for ever.
func roleHop() {
	cmd := roleCommand("hop", markVar+"="+os.Getenv(markVar))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Stdout = os.Stdout
	_ = cmd.Start()
}

// roleGiveOut sends its output pipe to a process outside the command, and exits.
func roleGiveOut() {
	conn, err := net.Dial("unix", os.Getenv("SOCKET"))
	if err != nil {
		panic(err)
	}
	rights := syscall.UnixRights(1)
	if _, _, err := conn.(*net.UnixConn).WriteMsgUnix([]byte("x"), rights, nil); err != nil {
		panic(err)
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil { // Wait until the other process has received the pipe.
		panic(err)
	}
	out, _ := exec.Command("echo", "given").Output()
	os.Stdout.Write(out)
}
