//go:build linux

package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// child is a subprocess of the benchmark. It gets its instructions as flags and prints its results
// as JSON lines on standard output.
type child struct {
	cmd   *exec.Cmd
	lines *bufio.Scanner
}

// startChild starts `weir bench ARGS...`.
func (b *bench) startChild(ctx context.Context, args ...string) (*child, error) {
	return startProcess(exec.CommandContext(ctx, b.Binary, append([]string{"bench"}, args...)...), args[0])
}

// startNiceChild is like startChild, but the process gets only the CPU time that the nodes
// leave. On a machine without the program nice, it runs at the usual priority.
func (b *bench) startNiceChild(ctx context.Context, args ...string) (*child, error) {
	if _, err := exec.LookPath("nice"); err != nil {
		b.printNote("nice is not installed, so the simulated workers compete with the nodes for the processors")
		return b.startChild(ctx, args...)
	}
	return startProcess(exec.CommandContext(ctx, "nice", append([]string{b.Binary, "bench"}, args...)...), args[0])
}

func startProcess(cmd *exec.Cmd, name string) (*child, error) {
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	return &child{cmd: cmd, lines: bufio.NewScanner(out)}, nil
}

// readResult reads the next result.
func (c *child) readResult(v any) error {
	if !c.lines.Scan() {
		return errors.Join(errors.New("a benchmark process ended without a result"), c.lines.Err(), c.cmd.Wait())
	}
	return json.Unmarshal(c.lines.Bytes(), v)
}

// collectGarbage makes a process of simulated workers with Hold collect its garbage, and waits
// until it has.
func (c *child) collectGarbage() error {
	if err := c.cmd.Process.Signal(syscall.SIGUSR1); err != nil {
		return err
	}
	return c.readResult(&struct{}{})
}

// stop ends the process and waits for it.
func (c *child) stop() {
	_ = c.cmd.Process.Signal(syscall.SIGTERM)
	for c.lines.Scan() { // drain its output, so that it can exit
	}
	_ = c.cmd.Wait()
}

// printResult prints one result of a benchmark process.
func printResult(v any) error {
	return json.NewEncoder(os.Stdout).Encode(v)
}
