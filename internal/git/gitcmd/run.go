package gitcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// Run runs git without replacement objects, and returns its output, even if it fails. input holds
// the lines for git's standard input.
func Run(ctx context.Context, dir string, input []string, args ...string) (string, error) {
	return RunWithEnv(ctx, dir, nil, input, args...)
}

// RunWithEnv is Run with further environment variables.
func RunWithEnv(ctx context.Context, dir string, env, input []string, args ...string) (string, error) {
	cmd := New(ctx, dir, append([]string{"--no-replace-objects"}, args...)...)
	cmd.Env = append(cmd.Env, env...)
	if len(input) > 0 {
		end := "\n"
		if slices.Contains(args, "-z") {
			end = "\x00"
		}
		cmd.Stdin = strings.NewReader(strings.Join(input, end) + end)
	}
	var out, message strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &message
	err := cmd.Run()
	if ctx.Err() != nil {
		return "", ctx.Err()
	} else if err != nil {
		command := args[slices.IndexFunc(args, func(arg string) bool { return !strings.HasPrefix(arg, "-") })]
		return out.String(), fmt.Errorf("git %s in %s: %w: %s", command, dir, err, strings.TrimSpace(message.String()))
	}
	return out.String(), nil
}
