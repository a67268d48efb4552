//go:build linux

package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// manualStep is an item of a numbered list in the manual.
type manualStep struct {
	text     string
	commands string // the step's code block, if it has one
}

func readWayBack(t *testing.T) (steps []manualStep) {
	_, section, _ := strings.Cut(readText(t, "../../../docs/operate/upgrade.md"), "\n## Go back\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, item := range regexp.MustCompile(`(?m)^\d+\. `).Split(section, -1)[1:] {
		text, rest, _ := strings.Cut(item, "```")
		commands, _, _ := strings.Cut(rest, "```")
		steps = append(steps, manualStep{text, strings.TrimSpace(commands)})
	}
	return steps
}

// The manual's downgrade steps must leave the data directory, logs and files directories in place,
// because each may be a mount point, which cannot be moved.
func TestWayBackMovesOnlyTheState(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "weir")
	staying := map[string]os.FileInfo{}
	for _, name := range []string{".", "logs", "files"} {
		dir := filepath.Join(data, name)
		testenv.Must(t, os.Mkdir(dir, 0o700))
		info, err := os.Stat(dir)
		testenv.Must(t, err)
		staying[dir] = info
	}
	testenv.Must(t, os.WriteFile(filepath.Join(data, "node-id"), nil, 0o600))

	script := strings.NewReplacer("systemctl", "true", "/var/lib/weir", data).Replace(readWayBack(t)[0].commands)
	if said, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, said)
	}
	for dir, before := range staying {
		if after, err := os.Stat(dir); err != nil || !os.SameFile(before, after) {
			t.Errorf("%s was moved: %v", dir, err)
		}
	}
	if _, err := os.Stat(data + ".upgraded/node-id"); err != nil {
		t.Errorf("the state was not moved away: %v", err)
	}
}

// goBackByManual downgrades the nodes to the old release by following the manual's steps in order.
// It leaves the backups to the caller.
func (c *oldCluster) goBackByManual(nodes []string, installOld func(node *machine)) {
	onAllNodes := func(script string) {
		for _, name := range nodes {
			c.named[name].run(script)
		}
	}
	for _, step := range readWayBack(c.t) {
		says := func(words string) bool { return strings.Contains(step.text, words) }
		switch {
		case says("Install the old"):
			for _, name := range nodes {
				installOld(c.named[name])
			}
		case says("put `bootstrap-expect`"):
			onAllNodes(fmt.Sprintf("cd /etc/weir; grep ^bootstrap-expect: node.yaml || echo 'bootstrap-expect: %d # for the way back' >>node.yaml", len(nodes)))
		case says("Remove `bootstrap-expect`"):
			onAllNodes("sed -i '/# for the way back/d' /etc/weir/node.yaml")
		case says("In `weir-cluster`"):
			c.repeatRestore("cd weir-cluster; echo yes | " + strings.Replace(step.commands, "weir.snap", "$(ls snapshots/before-* | head -n 1)", 1))
		case says("all nodes") && step.commands != "":
			onAllNodes(step.commands)
		case says("added [backups]"):
		default:
			c.t.Fatalf("the test does not know this step of the manual: %s", step.text)
		}
	}
}

// repeatRestore repeats a restore while the nodes have no leader.
func (c *oldCluster) repeatRestore(restore string) {
	const exitUnreachable = 3
	var said string
	var code int
	over := time.Now().Add(time.Minute)
	testenv.WaitUntil(c.t, restore, func() bool {
		said, code = c.own.try(restore)
		return code != exitUnreachable || time.Now().After(over)
	})
	if code != 0 {
		c.t.Fatalf("%s: exit code %d:\n%s", restore, code, said)
	}
}
