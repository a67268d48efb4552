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

	mu         sync.Mutex
	away       error                // why the engine does not answer; nil: it does
	registries map[string]time.Time // registries that a job has used successfully, with their last answer
	hidden     map[string]bool      // registries that only the engine can reach, e.g. through a mirror
	silent     string               // a registry that does not answer; "": none is known
	since      time.Time            // when that registry fell silent
	until      time.Time            // until then, all registries count as silent
}

const (
	// watchEvery is how often Watch asks a silent engine or registry again.
	watchEvery = 5 * time.Second
	// hiddenEvery is how often it asks the registries that only the engine seems to reach.
	hiddenEvery = time.Minute
	// registryPause is how long a worker takes no jobs because of a silent registry. After
	// that, a job that uses another registry may show that only this one is away.
	registryPause = 5 * time.Minute
	// mostRegistries is how many registries are remembered.
	mostRegistries = 100
)

func (r *availability) engineAway() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.away != nil
}

// askEngine returns an *outage.Error when the engine does not answer.
func (r *availability) askEngine(ctx context.Context) error {
	err := r.engine.Ask(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.away = err
	return err
}

// silence asks the registry of an image that the engine has just failed to get or push, and
// reports whether the registry is silent.
func (r *availability) silence(ctx context.Context, image string) bool {
	registry, ok := registryOf(image)
	if !ok {
		return false
	}
	host := registry.RegistryStr()
	r.mu.Lock()
	hidden := r.hidden[host]
	r.mu.Unlock()
	if hidden {
		return false
	}
	err := ask(ctx, registry)
	switch {
	case ctx.Err() != nil:
		return false
	case err == nil:
		r.heard(host)
		return false
	}
	r.missed(host)
	return true
}

// knows reports whether a job has used an image's registry successfully.
func (r *availability) knows(image string) bool {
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

// ask returns an error if a registry does not answer. It sends no credentials, because a
// refusal is an answer too.
func ask(ctx context.Context, registry name.Registry) (err error) {
	host := registry.RegistryStr()
	for _, scheme := range []string{registry.Scheme(), "http"} { // the engine may be told to speak HTTP there
		err = outage.AskHTTP(ctx, "registry "+host, scheme+"://"+host+"/v2/")
		if _, away := errors.AsType[*outage.Error](err); !away {
			return nil
		}
	}
	return err
}

// heard notes that a registry has answered, so the network works.
func (r *availability) heard(host string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.until = time.Time{}
	delete(r.hidden, host)
	if _, known := r.registries[host]; known {
		r.registries[host] = time.Now()
	}
	if host == r.silent {
		r.silent = ""
	}
}

// missed notes that a registry is silent. It ignores registries that no job has used
// successfully: a job may name any host, so their silence says nothing about the network.
func (r *availability) missed(host string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.registries[host]; !known {
		return
	}
	if r.silent == "" {
		r.silent, r.since = host, time.Now()
	}
	for _, at := range r.registries {
		if at.After(r.since) {
			return // the network works: another registry has answered since
		}
	}
	r.until = time.Now().Add(registryPause)
}

// used notes that the engine has got or pushed images. If the worker found one of their
// registries silent, only the engine can reach it.
func (r *availability) used(images []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.registries) >= mostRegistries || r.registries == nil {
		r.registries, r.hidden = map[string]time.Time{}, map[string]bool{}
	}
	for _, image := range images {
		registry, ok := registryOf(image)
		if !ok {
			continue
		}
		host := registry.RegistryStr()
		r.registries[host], r.until = time.Now(), time.Time{}
		if host == r.silent {
			r.hidden[host], r.silent = true, ""
		}
	}
}

// why says why no job can be built now; "" if jobs can be built.
func (r *availability) why() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.away != nil:
		return r.away.Error()
	case time.Now().Before(r.until):
		return fmt.Sprintf("no registry answers: %s has been silent since %s", r.silent, r.since.UTC().Format(time.RFC3339))
	}
	return ""
}

// Unready implements executor.Dependent.
func (e *Executor) Unready() string { return e.available.why() }

// Watch asks a silent engine or registry again until ctx ends, because a worker that is not
// ready gets no jobs that would ask.
func (e *Executor) Watch(ctx context.Context) {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	hidden := time.NewTicker(hiddenEvery)
	defer hidden.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-hidden.C:
			e.available.askHidden(ctx)
		case <-tick.C:
		}
		if e.available.why() != "" {
			e.available.askAgain(ctx)
		}
	}
}

func (r *availability) askAgain(ctx context.Context) {
	if r.askEngine(ctx) != nil { // why tells its error
		return
	}
	r.mu.Lock()
	host := r.silent
	r.mu.Unlock()
	r.askHost(ctx, host)
}

// askHidden asks the registries that only the engine seems to reach. One that was away seems so
// too, if a job succeeded before the worker had asked it again.
func (r *availability) askHidden(ctx context.Context) {
	r.mu.Lock()
	hosts := slices.Collect(maps.Keys(r.hidden))
	r.mu.Unlock()
	for _, host := range hosts {
		r.askHost(ctx, host)
	}
}

func (r *availability) askHost(ctx context.Context, host string) {
	if registry, err := name.NewRegistry(host); host != "" && err == nil && ask(ctx, registry) == nil {
		r.heard(host)
	}
}
