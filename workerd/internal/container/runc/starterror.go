//go:build linux

package runc

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// startError returns why runc could not run a command, from runc's own log. A program that is
// missing in the image is the build's failure; anything else is the worker's.
func startError(log string) error {
	text, err := os.ReadFile(log)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read runc's log: %w", err)
	}
	for line := range strings.Lines(string(text)) {
		var entry struct{ Level, Msg string }
		if json.Unmarshal([]byte(line), &entry) != nil || entry.Level != "error" {
			continue
		}
		if _, reason, ok := strings.Cut(entry.Msg, "exec: "); ok {
			return &jobfault.Failure{Text: "the program cannot be started: " + reason, NotStarted: true}
		}
		if _, reason, ok := strings.Cut(entry.Msg, "error mounting "); ok {
			return jobfault.Failed("a cache or secret cannot be mounted: %s", reason)
		}
		for _, about := range []string{"cwd: ", "chdir to cwd ", "container init: mkdir "} {
			if _, reason, ok := strings.Cut(entry.Msg, about); ok {
				return jobfault.Failed("the working directory cannot be entered: %s", reason)
			}
		}
		return fmt.Errorf("run container: %s", entry.Msg)
	}
	return nil
}
