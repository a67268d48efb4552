//go:build linux

package processtest

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

// secretSearch searches for leaked secrets in files, and in the arguments and environment of every
// process on this machine. It is safe for concurrent use.
type secretSearch struct {
	mu    sync.Mutex
	forms map[string]string // maps each encoding of a value to its description
	found map[string]bool   // what was found, and where
}

func newSecretSearch() *secretSearch {
	return &secretSearch{forms: map[string]string{}, found: map[string]bool{}}
}

// addValue adds a value to search for.
func (h *secretSearch) addValue(what, value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for form, how := range formsOf(value) {
		h.forms[form] = what + ", " + how
	}
}

// formsOf returns the forms in which a value could be stored: verbatim, as two pieces that are each unique,
// and encoded.
func formsOf(value string) map[string]string {
	forms := map[string]string{
		value: "whole", value[:len(value)-10]: "its beginning", value[len(value)-12:]: "its end",
		hex.EncodeToString([]byte(value)): "in hexadecimal",
	}
	// A value has three possible base64 forms, depending on its offset. Its first and last characters also
	// depend on the neighbouring bytes.
	for before := range 3 {
		text := base64.RawStdEncoding.EncodeToString([]byte(strings.Repeat("x", before) + value))
		forms[text[[]int{0, 2, 3}[before]:len(text)-2]] = fmt.Sprintf("in base64, %d bytes on", before)
	}
	return forms
}

func (h *secretSearch) searchText(place string, text []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for form, what := range h.forms {
		if bytes.Contains(text, []byte(form)) {
			h.found[fmt.Sprintf("%s: in %s", what, place)] = true
		}
	}
}

// searchFiles searches all files under dir for secrets, and returns the files that contain mark. It
// decompresses snapshots. Unless memory is true it skips file systems in memory, where a running
// job may keep its secrets.
func (h *secretSearch) searchFiles(t *testing.T, dir, mark string, memory bool) (with []string) {
	t.Helper()
	disk := deviceOf(dir)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && !memory && deviceOf(path) != disk && local.InMemory(path) {
			return fs.SkipDir
		}
		if err != nil || !d.Type().IsRegular() {
			return nil // the file may have been deleted
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return nil
		}
		h.searchText(path, text)
		if bytes.HasPrefix(text, []byte("WEIRSNP")) {
			text = decompressSnapshot(t, text[snapshotHeader:])
			h.searchText(path+", unpacked", text)
		}
		if bytes.Contains(text, []byte(mark)) {
			with = append(with, path)
		}
		return nil
	})
	testenv.Must(t, err)
	return with
}

func deviceOf(path string) uint64 {
	var s unix.Stat_t
	_ = unix.Lstat(path, &s) // the file may have been deleted
	return s.Dev
}

// snapshotHeader is the size in bytes of the uncompressed header of a snapshot file.
const snapshotHeader = 24

// decompressSnapshot decompresses as much of a snapshot as possible; it may still be being written.
func decompressSnapshot(t *testing.T, packed []byte) []byte {
	t.Helper()
	z, err := zstd.NewReader(bytes.NewReader(packed))
	testenv.Must(t, err)
	defer z.Close()
	var text bytes.Buffer
	_, _ = z.WriteTo(&text)
	return text.Bytes()
}

// searchProcesses searches every process, and returns their command lines.
func (h *secretSearch) searchProcesses() (commands []string) {
	return h.searchNewProcesses(map[string]int{})
}

// searchNewProcesses searches new processes for secrets, and returns their command lines. seen
// counts the searches of each process, and a process is skipped after a few.
func (h *secretSearch) searchNewProcesses(seen map[string]int) (commands []string) {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(-1) // after an error, use the names read so far
	for _, pid := range names {
		seen[pid]++
		if seen[pid] > 10 || strings.Trim(pid, "0123456789") != "" {
			continue
		}
		command, err := os.ReadFile("/proc/" + pid + "/cmdline")
		if err != nil {
			continue // the process has ended
		}
		environment, _ := os.ReadFile("/proc/" + pid + "/environ") // the process may have ended
		h.searchText(fmt.Sprintf("the arguments of process %s (%.60s)", pid, command), command)
		h.searchText(fmt.Sprintf("the environment of process %s (%.60s)", pid, command), environment)
		commands = append(commands, strings.ReplaceAll(string(command), "\x00", " "))
	}
	return commands
}

// watch searches the processes repeatedly until ctx ends, to catch short-lived ones too. It searches new
// processes, which may soon exec another program, 100 times a second, and all processes twice a second:
// searching all of them at the higher rate would use a whole CPU.
func (h *secretSearch) watch(ctx context.Context) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	seen := map[string]int{}
	for round := 0; ; round++ {
		if round%50 == 0 {
			h.searchProcesses()
		}
		h.searchNewProcesses(seen)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// takeFindings returns the findings and clears them.
func (h *secretSearch) takeFindings() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	found := slices.Sorted(maps.Keys(h.found))
	clear(h.found)
	return found
}

// TestSecretSearchFindsPlantedValues plants a value in every place that a search covers. Otherwise an empty result would
// prove nothing.
func TestSecretSearchFindsPlantedValues(t *testing.T) {
	h, dir := newSecretSearch(), t.TempDir()
	const value = "s3cr3t-of-nobody-at-all-0123456789"
	h.addValue("planted", value)
	plant := func(name string, text []byte) {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	finds := func(what string) {
		t.Helper()
		h.searchFiles(t, dir, value, false)
		if found := h.takeFindings(); len(found) == 0 {
			t.Errorf("it does not find a value %s", what)
		}
		plant("file", nil)
	}
	if found := h.takeFindings(); len(found) != 0 {
		t.Errorf("found before anything was planted: %q", found)
	}
	plant("file", []byte("\x00\x01 token="+value+"\x00"))
	finds("in a file")
	plant("file", []byte("say "+value[:len(value)-10]+"\n"))
	finds("of which only the beginning was written")
	plant("file", []byte("\n"+value[len(value)-12:]+" said"))
	finds("of which only the end was written")
	for user := range 3 {
		plant("file", []byte(base64.StdEncoding.EncodeToString([]byte(strings.Repeat("u", user)+":"+value+"\n"))))
		finds("as a password in base64")
	}
	var packed bytes.Buffer
	z, err := zstd.NewWriter(&packed)
	if err == nil {
		_, err = z.Write([]byte(strings.Repeat("state ", 1000) + value + strings.Repeat(" state", 1000)))
	}
	if err == nil {
		err = z.Close()
	}
	testenv.Must(t, err)
	plant("file", append([]byte("WEIRSNP\x01................"), packed.Bytes()...))
	finds("in a snapshot")

	ctx, end := context.WithCancel(t.Context())
	watched := make(chan struct{})
	go func() { // ends with ctx
		defer close(watched)
		h.watch(ctx)
	}()
	for what, c := range map[string]*exec.Cmd{"arguments": exec.Command("cat", "-", value), "environment": exec.Command("cat")} {
		if what == "environment" {
			c.Env = []string{"TOKEN=" + value}
		}
		stdin, err := c.StdinPipe()
		if err == nil {
			err = c.Start()
		}
		testenv.Must(t, err)
		testenv.WaitUntil(t, "the value to be found in a process's "+what, func() bool { return len(h.takeFindings()) > 0 })
		stdin.Close()
		// The command fails, because its argument is not a real file.
		_ = c.Wait()
	}
	end()
	testenv.Receive(t, watched)
}

// nodesWith returns the names of the nodes whose data directory holds one of files with kind in its
// path.
func nodesWith(c *local.Cluster, files []string, kind string) (nodes []string) {
	for _, n := range c.Nodes {
		if slices.ContainsFunc(files, func(f string) bool {
			return strings.HasPrefix(f, n.DataDir()+"/") && strings.Contains(f, kind)
		}) {
			nodes = append(nodes, n.Name)
		}
	}
	return nodes
}
