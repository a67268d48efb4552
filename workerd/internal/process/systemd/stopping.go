// Package systemd finds out what systemd does to the worker. Without systemd, every answer is no.
package systemd

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"time"
)

// answerTimeout limits how long the result of a failed build waits for systemd.
const answerTimeout = 10 * time.Second

// IsStopping reports whether systemd has begun to shut the machine down or to reboot it. It then stops
// other services while the worker still waits for its builds. Root gets an answer even after D-Bus has stopped.
func IsStopping() bool {
	if _, err := os.Stat("/run/systemd/system"); err != nil { // as sd_booted(3) checks
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), answerTimeout)
	defer cancel()
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output() // It fails in every state but "running".
	return strings.TrimSpace(string(state)) == "stopping"
}
