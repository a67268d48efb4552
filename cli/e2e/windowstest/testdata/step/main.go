//go:build windows

// Command step is the program that the jobs in the Windows tests run.
package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

func main() {
	if os.Getenv("WEIR_KIND") != "" {
		payload, err := io.ReadAll(os.Stdin)
		check(err)
		check(os.WriteFile(os.Getenv("WEIR_OUTPUT"), append([]byte("ignored\r\n"), bytes.ToUpper(payload)...), 0o600))
		return
	}
	switch gate := os.Args[2]; os.Args[1] {
	// Leave an orphan process that waits for the gate file, and wait for the file too.
	case "spawn":
		check(exec.Command(os.Args[0], "start", gate).Run())
		fallthrough
	case "wait":
		fmt.Println("waiting")
		for _, err := os.Stat(gate); err != nil; _, err = os.Stat(gate) {
			time.Sleep(50 * time.Millisecond)
		}
	case "start":
		const detachedProcess = 8
		orphan := exec.Command(os.Args[0], "wait", gate)
		orphan.SysProcAttr = &syscall.SysProcAttr{CreationFlags: detachedProcess}
		check(orphan.Start())
	case "copy": // copy stdin to stdout, and exit with 3
		_, err := io.Copy(os.Stdout, os.Stdin)
		check(err)
		fmt.Fprint(os.Stderr, gate)
		os.Exit(3)
	case "deep": // makes a read-only file with a long path
		dir := filepath.Join(gate, strings.Repeat("d", 150), strings.Repeat("e", 150))
		check(os.MkdirAll(dir, 0o700))
		check(os.WriteFile(filepath.Join(dir, "file"), []byte("deep"), 0o400))
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
