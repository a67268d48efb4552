package cmdenv

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/network/openid"
	"github.com/weirbuild/weir/internal/retry"
)

// IdentityEnv names the variable that holds an identity token, or the absolute path of a file with one.
const IdentityEnv = "WEIR_ID_TOKEN"

const (
	maxIdentityBytes    = 1 << 20 // of a file or an answer with a token; the cluster has the exact limit
	tokenRequestTimeout = 20 * time.Second
	tokenRetryFor       = 30 * time.Second
)

// IdentityFile returns the file that holds the identity token, or "".
func IdentityFile() string {
	if given := strings.TrimSpace(os.Getenv(IdentityEnv)); filepath.IsAbs(given) {
		return given
	}
	return ""
}

// findIdentityToken returns an identity token for an audience. Its errors never quote a token.
func findIdentityToken(ctx context.Context, audience string) (string, error) {
	given := strings.TrimSpace(os.Getenv(IdentityEnv))
	switch {
	case IdentityFile() != "":
		return readIdentityFile(IdentityFile()) // each time, because Kubernetes replaces the file
	case given != "":
		return given, nil
	case os.Getenv("ACTIONS_ID_TOKEN_REQUEST_URL") != "":
		return awaitActionsToken(ctx, audience)
	case os.Getenv("BUILDKITE") == "true":
		return requestBuildkiteToken(ctx, audience)
	case os.Getenv("GITLAB_CI") == "true":
		return "", UsageError("this job has no identity token: give it `id_tokens: {%s: {aud: %q}}`", IdentityEnv, audience)
	case os.Getenv("GITHUB_ACTIONS") == "true":
		return "", UsageError("this job has no identity token: give it `permissions: {id-token: write}`, or on Forgejo " +
			"`enable-openid-connect: true`. A fork's pull request gets none, and neither does a job on Gitea")
	}
	return "", UsageError("there is no identity token: set %s to one for the audience %s, or to the absolute path of its file. "+
		"People give the public line to `weir login` instead", IdentityEnv, audience)
}

func readIdentityFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", UsageError("%s: %w", IdentityEnv, err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxIdentityBytes))
	if err != nil {
		return "", UsageError("%s: %w", IdentityEnv, err)
	}
	return strings.ToValidUTF8(string(bytes.TrimSpace(text)), "?"), nil
}

func requestBuildkiteToken(ctx context.Context, audience string) (string, error) {
	// The agent retries by itself. The ids are optional claims.
	text, err := exec.CommandContext(ctx, "buildkite-agent", "oidc", "request-token",
		"--audience", audience, "--claim", "organization_id,pipeline_id").Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %.300s", err, ui.Clean(string(bytes.TrimSpace(exit.Stderr))))
	}
	if err != nil {
		return "", WithExitCode(ExitUnreachable, fmt.Errorf("get an identity token from buildkite-agent: %w", err))
	}
	return string(bytes.TrimSpace(text)), nil
}

// awaitActionsToken asks the runner of GitHub or Forgejo for a token, and retries for a while.
func awaitActionsToken(ctx context.Context, audience string) (string, error) {
	address, err := url.Parse(os.Getenv("ACTIONS_ID_TOKEN_REQUEST_URL"))
	if err != nil {
		return "", UsageError("ACTIONS_ID_TOKEN_REQUEST_URL is no URL")
	}
	query := address.Query()
	query.Set("audience", audience)
	address.RawQuery = query.Encode()
	giveUp := time.Now().Add(tokenRetryFor)
	for pause := time.Second; ; pause *= 2 {
		token, err := requestActionsToken(ctx, address.String())
		if err == nil {
			return token, nil
		}
		if time.Now().After(giveUp) || retry.Sleep(ctx, pause) != nil {
			return "", WithExitCode(ExitUnreachable, fmt.Errorf("get an identity token from the CI system: %w", err))
		}
	}
}

func requestActionsToken(ctx context.Context, address string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, tokenRequestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return "", errors.Unwrap(err) // without the address, which may have a secret
	}
	req.Header.Set("Authorization", "Bearer "+os.Getenv("ACTIONS_ID_TOKEN_REQUEST_TOKEN"))
	reply, err := openid.NewClient(nil).Do(req)
	if err != nil {
		return "", errors.Unwrap(err)
	}
	defer reply.Body.Close()
	var answer struct {
		Value string `json:"value"`
	}
	err = json.NewDecoder(io.LimitReader(reply.Body, maxIdentityBytes)).Decode(&answer)
	if reply.StatusCode != http.StatusOK || err != nil || answer.Value == "" {
		return "", fmt.Errorf("it answers with status %d and no token", reply.StatusCode)
	}
	return answer.Value, nil
}
