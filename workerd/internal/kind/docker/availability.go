//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

var _ executor.Dependent = (*Executor)(nil)

// availability tracks whether this worker can reach the engine and the registries. While the engine or all
// registries are down, the worker should take no jobs.
type availability struct {
	engine Engine

	mu               sync.Mutex
	engineErr        error                // why the engine does not answer; nil if it does
	failedPings      int                  // how often the engine has not answered
	registries       map[string]time.Time // registries that a job has used successfully, and when each last answered
	engineOnly       map[string]bool      // registries that only the engine can reach, e.g. through a mirror
	unreachable      string               // a registry that does not answer; "" if none is known
	unreachableSince time.Time            // when that registry stopped answering
	pausedUntil      time.Time            // until then, all registries are presumed unreachable
}

const (
	// probeInterval is how often Watch probes an unreachable engine or registry.
	probeInterval = 5 * time.Second
	// engineOnlyProbeInterval is how often Watch probes the registries that only the engine seems
	// to reach.
	engineOnlyProbeInterval = time.Minute
	// registryPauseDuration is how long a worker takes no jobs because of an unreachable registry. After
	// that, a job that uses another registry may show that only this one is down.
	registryPauseDuration = 5 * time.Minute
	// maxRegistries is how many registries are remembered.
	maxRegistries = 100
)

func (r *availability) isEngineDown() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.engineErr != nil
}

func (r *availability) countFailedPings() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failedPings
}

// pingEngine returns an *outage.Error when the engine does not answer.
func (r *availability) pingEngine(ctx context.Context) error {
	err := r.engine.Ping(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.engineErr = err; err != nil {
		r.failedPings++
	}
	return err
}

// checkRegistryDown pings the registry of an image that the engine has just failed to pull or push, and
// reports whether the registry is down.
func (r *availability) checkRegistryDown(ctx context.Context, image string) bool {
	registry, ok := registryOf(image)
	if !ok {
		return false
	}
	host := registry.RegistryStr()
	r.mu.Lock()
	hidden := r.engineOnly[host]
	r.mu.Unlock()
	if hidden {
		return false
	}
	err := pingRegistry(ctx, registry)
	switch {
	case ctx.Err() != nil:
		return false
	case err == nil:
		r.markReachable(host)
		return false
	}
	r.markUnreachable(host)
	if r.unreadyReason() != "" {
		r.probeKnownRegistries(ctx, host)
	}
	return true
}

// isKnownRegistry reports whether a job has used an image's registry successfully.
func (r *availability) isKnownRegistry(image string) bool {
	registry, ok := registryOf(image)
	r.mu.Lock()
	defer r.mu.Unlock()
	_, known := r.registries[registry.RegistryStr()]
	return ok && known
}

func registryOf(image string) (name.Registry, bool) {
	ref, err := name.ParseReference(image, name.WeakValidation)
	if err != nil || strings.Contains(image, "://") {
		return name.Registry{}, false
	}
	return ref.Context().Registry, true
}

// pingRegistry returns an error if a registry does not answer. It sends no credentials, because a refusal
// is an answer too.
func pingRegistry(ctx context.Context, registry name.Registry) (err error) {
	host := registry.RegistryStr()
	for _, scheme := range []string{registry.Scheme(), "http"} { // the engine may be configured to use plain HTTP for it
		err = outage.ProbeHTTP(ctx, "registry "+host, scheme+"://"+host+"/v2/")
		if _, away := errors.AsType[*outage.Error](err); !away {
			return nil
		}
	}
	return err
}

// markReachable records that a registry has answered, so the network works.
func (r *availability) markReachable(host string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pausedUntil = time.Time{}
	delete(r.engineOnly, host)
	if _, known := r.registries[host]; known {
		r.registries[host] = time.Now()
	}
	if host == r.unreachable {
		r.unreachable = ""
	}
}

// markUnreachable records that a registry did not answer. It ignores registries that no job has used
// successfully: a job may name any host, so such a failure says nothing about the network.
func (r *availability) markUnreachable(host string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.registries[host]; !known {
		return
	}
	if r.unreachable == "" {
		r.unreachable = host
		r.unreachableSince = time.Now()
	}
	for _, at := range r.registries {
		if at.After(r.unreachableSince) {
			return // the network works: another registry has answered since
		}
	}
	r.pausedUntil = time.Now().Add(registryPauseDuration)
}

// recordUsedImages records that the engine has pulled or pushed images. If the worker could not reach one
// of their registries, it concludes that only the engine can.
func (r *availability) recordUsedImages(images []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.registries) >= maxRegistries || r.registries == nil {
		r.registries = map[string]time.Time{}
		r.engineOnly = map[string]bool{}
	}
	for _, image := range images {
		registry, ok := registryOf(image)
		if !ok {
			continue
		}
		host := registry.RegistryStr()
		r.registries[host] = time.Now()
		r.pausedUntil = time.Time{}
		if host == r.unreachable {
			r.engineOnly[host] = true
			r.unreachable = ""
		}
	}
}

// unreadyReason returns why no job can be built now, or "" if jobs can be built.
func (r *availability) unreadyReason() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.engineErr != nil:
		return r.engineErr.Error()
	case time.Now().Before(r.pausedUntil):
		return fmt.Sprintf("no registry answers: %s has been silent since %s", r.unreachable, r.unreachableSince.UTC().Format(time.RFC3339))
	}
	return ""
}

// Unready implements executor.Dependent.
func (e *Executor) Unready() string { return e.available.unreadyReason() }

// Watch probes an unreachable engine or registry until ctx ends. An unready worker gets no jobs, so nothing
// else would notice the recovery.
func (e *Executor) Watch(ctx context.Context) {
	tick := time.Tick(probeInterval)
	hidden := time.Tick(engineOnlyProbeInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-hidden:
			e.available.probeEngineOnlyRegistries(ctx)
		case <-tick:
		}
		if e.available.unreadyReason() != "" {
			e.available.probeOutage(ctx)
		}
	}
}

func (r *availability) probeOutage(ctx context.Context) {
	if r.pingEngine(ctx) != nil { // unreadyReason reports the error
		return
	}
	r.probeKnownRegistries(ctx, "")
}

// probeKnownRegistries pings all known registries but one. Any answer shows that the network works.
func (r *availability) probeKnownRegistries(ctx context.Context, except string) {
	r.mu.Lock()
	hosts := slices.Collect(maps.Keys(r.registries))
	r.mu.Unlock()
	var probes sync.WaitGroup
	defer probes.Wait()
	for _, host := range hosts {
		if host != except {
			probes.Go(func() { r.probeRegistry(ctx, host) })
		}
	}
}

// probeEngineOnlyRegistries pings the registries that only the engine seems to reach. A registry is wrongly
// counted among them if it recovered and a job succeeded before the next probe.
func (r *availability) probeEngineOnlyRegistries(ctx context.Context) {
	r.mu.Lock()
	hosts := slices.Collect(maps.Keys(r.engineOnly))
	r.mu.Unlock()
	for _, host := range hosts {
		r.probeRegistry(ctx, host)
	}
}

func (r *availability) probeRegistry(ctx context.Context, host string) {
	if registry, err := name.NewRegistry(host); host != "" && err == nil && pingRegistry(ctx, registry) == nil {
		r.markReachable(host)
	}
}
