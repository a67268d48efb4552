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
	"github.com/weirbuild/weir/workerd/outage"
)

var _ executor.Dependent = (*Executor)(nil)

// availability remembers whether the engine and the registries answer this worker. While the engine
// or all registries are silent, the worker should take no jobs.
type availability struct {
	engine Engine

	mu               sync.Mutex
	engineErr        error                // why the engine does not answer; nil: it does
	registries       map[string]time.Time // registries that a job has used successfully, with their last answer
	engineOnly       map[string]bool      // registries that only the engine can reach, e.g. through a mirror
	unreachable      string               // a registry that does not answer; "": none is known
	unreachableSince time.Time            // when that registry fell silent
	pausedUntil      time.Time            // until then, all registries count as silent
}

const (
	// probeInterval is how often Watch asks a silent engine or registry again.
	probeInterval = 5 * time.Second
	// engineOnlyProbeInterval is how often it asks the registries that only the engine seems to reach.
	engineOnlyProbeInterval = time.Minute
	// registryPauseDuration is how long a worker takes no jobs because of a silent registry. After
	// that, a job that uses another registry may show that only this one is away.
	registryPauseDuration = 5 * time.Minute
	// maxRegistries is how many registries are remembered.
	maxRegistries = 100
)

func (r *availability) isEngineDown() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.engineErr != nil
}

// pingEngine returns an *outage.Error when the engine does not answer.
func (r *availability) pingEngine(ctx context.Context) error {
	err := r.engine.Ping(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.engineErr = err
	return err
}

// checkRegistryDown asks the registry of an image that the engine has just failed to get or push, and
// reports whether the registry is silent.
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

// pingRegistry returns an error if a registry does not answer. It sends no credentials, because a
// refusal is an answer too.
func pingRegistry(ctx context.Context, registry name.Registry) (err error) {
	host := registry.RegistryStr()
	for _, scheme := range []string{registry.Scheme(), "http"} { // the engine may be told to speak HTTP there
		err = outage.AskHTTP(ctx, "registry "+host, scheme+"://"+host+"/v2/")
		if _, away := errors.AsType[*outage.Error](err); !away {
			return nil
		}
	}
	return err
}

// markReachable notes that a registry has answered, so the network works.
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

// markUnreachable notes that a registry is silent. It ignores registries that no job has used
// successfully: a job may name any host, so their silence says nothing about the network.
func (r *availability) markUnreachable(host string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.registries[host]; !known {
		return
	}
	if r.unreachable == "" {
		r.unreachable, r.unreachableSince = host, time.Now()
	}
	for _, at := range r.registries {
		if at.After(r.unreachableSince) {
			return // the network works: another registry has answered since
		}
	}
	r.pausedUntil = time.Now().Add(registryPauseDuration)
}

// recordUsedImages notes that the engine has got or pushed images. If the worker found one of their
// registries silent, only the engine can reach it.
func (r *availability) recordUsedImages(images []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.registries) >= maxRegistries || r.registries == nil {
		r.registries, r.engineOnly = map[string]time.Time{}, map[string]bool{}
	}
	for _, image := range images {
		registry, ok := registryOf(image)
		if !ok {
			continue
		}
		host := registry.RegistryStr()
		r.registries[host], r.pausedUntil = time.Now(), time.Time{}
		if host == r.unreachable {
			r.engineOnly[host], r.unreachable = true, ""
		}
	}
}

// unreadyReason says why no job can be built now; "" if jobs can be built.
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

// Watch asks a silent engine or registry again until ctx ends, because a worker that is not
// ready gets no jobs that would ask.
func (e *Executor) Watch(ctx context.Context) {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	hidden := time.NewTicker(engineOnlyProbeInterval)
	defer hidden.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-hidden.C:
			e.available.probeEngineOnlyRegistries(ctx)
		case <-tick.C:
		}
		if e.available.unreadyReason() != "" {
			e.available.probeOutage(ctx)
		}
	}
}

func (r *availability) probeOutage(ctx context.Context) {
	if r.pingEngine(ctx) != nil { // why tells its error
		return
	}
	r.mu.Lock()
	host := r.unreachable
	r.mu.Unlock()
	r.probeRegistry(ctx, host)
}

// probeEngineOnlyRegistries asks the registries that only the engine seems to reach. One that was away seems so
// too, if a job succeeded before the worker had asked it again.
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
