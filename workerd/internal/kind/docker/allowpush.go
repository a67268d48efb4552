//go:build linux

package docker

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// CheckPush validates the values of --allow-push.
func CheckPush(names []string) error {
	_, err := parseAllowedRepositories(names)
	return err
}

// parseAllowedRepositories parses the repositories and registries in --allow-push.
func parseAllowedRepositories(names []string) ([]string, error) {
	var all []string
	for _, n := range names {
		full, err := parsePushPrefix(strings.TrimSuffix(n, "/"))
		if err != nil {
			return nil, fmt.Errorf("allow pushes to %q: %w", n, err)
		}
		all = append(all, full)
	}
	return all, nil
}

// parsePushPrefix returns the full name of a registry, a Docker Hub user or a repository.
func parsePushPrefix(text string) (string, error) {
	if !strings.Contains(text, "/") && strings.ContainsAny(text, ".:") {
		registry, err := name.NewRegistry(text)
		if err != nil {
			return "", err
		}
		return registry.RegistryStr(), nil
	}
	full, err := canonicalRepository(text)
	return strings.Replace(full, name.DefaultRegistry+"/library/", name.DefaultRegistry+"/", 1), err
}

// pathComponent matches a part of a repository's path, as registries define it. It does not match "..".
var pathComponent = lazyregexp.New(`^[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*$`)

// canonicalRepository returns the full name of a repository.
func canonicalRepository(text string) (string, error) {
	repository, err := name.NewRepository(text)
	if err != nil {
		return "", err
	}
	for part := range strings.SplitSeq(repository.RepositoryStr(), "/") {
		if !pathComponent.MatchString(part) {
			return "", fmt.Errorf("%q is not valid in a repository name", part)
		}
	}
	return repository.Name(), nil
}

// trimTag returns a reference without its tag.
func trimTag(reference string) string {
	slash := strings.LastIndex(reference, "/")
	if colon := strings.LastIndex(reference, ":"); colon > slash {
		return reference[:colon]
	}
	return reference
}

// checkPushAllowed refuses references outside the repositories that the worker allows.
func (e *Executor) checkPushAllowed(references ...string) error {
	for _, r := range references {
		if r == "" {
			continue
		}
		if _, err := name.NewTag(r); err != nil {
			return fmt.Errorf("push to %s: %w", r, err)
		}
		full, err := canonicalRepository(trimTag(r))
		if err != nil {
			return fmt.Errorf("push to %s: %w", r, err)
		}
		if !isAllowedRepository(e.allowed, full) {
			return fmt.Errorf("this worker does not allow pushes to %s: %s", trimTag(r), e.describeAllowedPushes())
		}
	}
	return nil
}

func isAllowedRepository(allowed []string, full string) bool {
	return slices.ContainsFunc(allowed, func(a string) bool { return full == a || strings.HasPrefix(full, a+"/") })
}

func (e *Executor) describeAllowedPushes() string {
	if len(e.allowed) == 0 {
		return "its operator can allow repositories with --allow-push"
	}
	return "it allows only " + strings.Join(e.allowed, ", ") + " and repositories below"
}
