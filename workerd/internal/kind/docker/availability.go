//go:build linux

package docker

import (
	"cmp"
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

func (av *availability) isEngineDown() bool {
	av.mu.Lock()
	defer av.mu.Unlock()
	return av.engineErr != nil
}

func (av *availability) countFailedPings() int {
	av.mu.Lock()
	defer av.mu.Unlock()
	return av.failedPings
}

// pingEngine returns an *outage.Error when the engine does not answer.
func (av *availability) pingEngine(ctx context.Context) error {
	err := av.engine.Ping(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	av.mu.Lock()
	defer av.mu.Unlock()
	if av.engineErr = err; err != nil {
		av.failedPings++
	}
	return err
}

// checkRegistryDown pings the registry of an image that the engine has just failed to pull or push, and
// reports whether the registry is down.
func (av *availability) checkRegistryDown(ctx context.Context, image string) bool {
	registry, ok := registryOf(image)
	if !ok {
		return false
	}
	host := registry.RegistryStr()
	av.mu.Lock()
	hidden := av.engineOnly[host]
	av.mu.Unlock()
	if hidden {
		return false
	}
	err := pingRegistry(ctx, registry)
	switch {
	case ctx.Err() != nil:
		return false
	case err == nil:
		av.markReachable(host)
		return false
	}
	av.markUnreachable(host)
	if av.unreadyReason() != "" {
		av.probeKnownRegistries(ctx, host)
	}
	return true
}

// isKnownRegistry reports whether a job has used an image's registry successfully.
func (av *availability) isKnownRegistry(image string) bool {
	registry, ok := registryOf(image)
	av.mu.Lock()
	defer av.mu.Unlock()
	_, known := av.registries[registry.RegistryStr()]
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
func (av *availability) markReachable(host string) {
	av.mu.Lock()
	defer av.mu.Unlock()
	av.pausedUntil = time.Time{}
	delete(av.engineOnly, host)
	if _, known := av.registries[host]; known {
		av.registries[host] = time.Now()
	}
	if host == av.unreachable {
		av.unreachable = ""
	}
}

// markUnreachable records that a registry did not answer. It ignores registries that no job has used
// successfully: a job may name any host, so such a failure says nothing about the network.
func (av *availability) markUnreachable(host string) {
	av.mu.Lock()
	defer av.mu.Unlock()
	if _, known := av.registries[host]; !known {
		return
	}
	if av.unreachable == "" {
		av.unreachable = host
		av.unreachableSince = time.Now()
	}
	for _, at := range av.registries {
		if at.After(av.unreachableSince) {
			return // the network works: another registry has answered since
		}
	}
	av.pausedUntil = time.Now().Add(registryPauseDuration)
}

// recordUsedImages records that the engine has pulled or pushed images. If the worker could not reach one
// of their registries, it concludes that only the engine can.
func (av *availability) recordUsedImages(images []string) {
	av.mu.Lock()
	defer av.mu.Unlock()
	if len(av.registries) >= maxRegistries || av.registries == nil {
		av.registries = map[string]time.Time{}
		av.engineOnly = map[string]bool{}
	}
	for _, image := range images {
		registry, ok := registryOf(image)
		if !ok {
			continue
		}
		host := registry.RegistryStr()
		av.registries[host] = time.Now()
		av.pausedUntil = time.Time{}
		if host == av.unreachable {
			av.engineOnly[host] = true
			av.unreachable = ""
		}
	}
}

// unreadyReason returns why no job can be built now, or "" if jobs can be built.
func (av *availability) unreadyReason() string {
	av.mu.Lock()
	defer av.mu.Unlock()
	switch {
	case av.engineErr != nil:
		return av.engineErr.Error()
	case time.Now().Before(av.pausedUntil):
		return fmt.Sprintf("no registry answers: %s has been silent since %s", av.unreachable, av.unreachableSince.UTC().Format(time.RFC3339))
	}
	return ""
}

// Unready implements executor.Dependent.
func (e *Executor) Unready() string { return cmp.Or(e.available.unreadyReason(), e.area.Unready()) }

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

func (av *availability) probeOutage(ctx context.Context) {
	if av.pingEngine(ctx) != nil { // unreadyReason reports the error
		return
	}
	av.probeKnownRegistries(ctx, "")
}

// probeKnownRegistries pings all known registries but one. Any answer shows that the network works.
func (av *availability) probeKnownRegistries(ctx context.Context, except string) {
	av.mu.Lock()
	hosts := slices.Collect(maps.Keys(av.registries))
	av.mu.Unlock()
	var probes sync.WaitGroup
	defer probes.Wait()
	for _, host := range hosts {
		if host != except {
			probes.Go(func() { av.probeRegistry(ctx, host) })
		}
	}
}

// probeEngineOnlyRegistries pings the registries that only the engine seems to reach. A registry is wrongly
// counted among them if it recovered and a job succeeded before the next probe.
func (av *availability) probeEngineOnlyRegistries(ctx context.Context) {
	av.mu.Lock()
	hosts := slices.Collect(maps.Keys(av.engineOnly))
	av.mu.Unlock()
	for _, host := range hosts {
		av.probeRegistry(ctx, host)
	}
}

func (av *availability) probeRegistry(ctx context.Context, host string) {
	if registry, err := name.NewRegistry(host); host != "" && err == nil && pingRegistry(ctx, registry) == nil {
		av.markReachable(host)
	}
}
