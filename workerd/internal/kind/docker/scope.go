//go:build linux

package docker

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// cacheGeneration is part of each scope. A new value makes workers ignore the results of RUN and the cache mounts
// of earlier releases, here or in a registry.
const cacheGeneration = "2"

// scopeOf returns the engine's name for the caches that a job may use. It is the same on all
// workers of a pool, because caches are shared through registries. Clients cannot guess it:
// otherwise a job's own frontend could use the caches of another client.
func (e *Executor) scopeOf(t executor.Task) string {
	mac := hmac.New(sha256.New, e.cfg.CacheKey)
	_, _ = mac.Write([]byte("secret scope " + cacheGeneration + "\n" + t.CacheScope)) // never fails
	return hex.EncodeToString(mac.Sum(nil))[:32]
}

// noProvenance keeps buildx from adding provenance to an image, as it does with containerd's image store.
// Provenance lists the options of the build, and so the name of its scope.
const noProvenance = "BUILDX_NO_DEFAULT_ATTESTATIONS=1"

// withoutRevealingArgs returns job without the build arguments that make BuildKit record the
// build's options in a pushed image. Those options include the secret name of the client's cache
// scope. It logs a warning for each removed argument.
func withoutRevealingArgs(job *pb.DockerJob, log io.Writer) *pb.DockerJob {
	if job.GetPush() == "" {
		return job
	}
	job = proto.CloneOf(job)
	job.BuildArgs = slices.DeleteFunc(job.BuildArgs, func(a *pb.EnvVar) bool {
		isRevealing := strings.EqualFold(a.GetName(), "BUILDKIT_ATTEST_PROVENANCE") || a.GetName() == "BUILDKIT_INLINE_BUILDINFO_ATTRS"
		if isRevealing {
			fmt.Fprintf(log, "Warning: the build argument %s is left out, "+
				"since it would publish the secret name of this client's caches\n", a.GetName())
		}
		return isRevealing
	})
	return job
}

// declaredNamespace matches a Dockerfile that declares namespaceArg in a stage.
var declaredNamespace = lazyregexp.New(`(?im)^[ \t]*FROM\s(?s:.*)^[ \t]*ARG\s.*\b` + namespaceArg + `\b`)

// hideCacheNamespace gives a build a random, single-use cache namespace if the Dockerfile declares
// namespaceArg. The pushed image's history would otherwise reveal the client's secret namespace.
func hideCacheNamespace(r *Request, log io.Writer) error {
	if r.Job.GetPush() == "" {
		return nil
	}
	dockerfile, err := readDockerfile(r.Dockerfile)
	if err != nil || !declaredNamespace.MatchString(flattenDockerfile(dockerfile)) {
		return err
	}
	r.Job = proto.CloneOf(r.Job)
	r.Job.BuildArgs = slices.Insert(r.Job.BuildArgs, 0, &pb.EnvVar{Name: namespaceArg, Value: rand.Text()})
	_, err = fmt.Fprintf(log,
		"Warning: this build gets empty cache mounts, "+
			"since ARG %s would publish the secret name of this client's caches: remove that ARG\n", namespaceArg)
	return err
}

const (
	// namespaceArg makes BuildKit keep cache mounts apart. That is not enough, because a step's
	// cache key does not include the mount's id.
	namespaceArg = "BUILDKIT_CACHE_MOUNT_NS"
	// scopeAddress is the address, reserved for documentation, of a host that BuildKit adds to
	// /etc/hosts. The host's name is part of a step's cache key.
	scopeAddress = "192.0.2.1"
)

// scopeHost returns the host name that is added to /etc/hosts to make the scope part of each step's
// cache key. It returns "" for a build that shares its cache with all others.
func (r Request) scopeHost() string {
	if r.CacheScope == "" {
		return ""
	}
	return "weir-cache-" + cmp.Or(r.stepScope, r.CacheScope)
}

// isolateSteps makes a build with --no-cache and secrets share no step with another build. BuildKit runs equal
// steps of concurrent builds only once, also without its cache, and a secret's value is no part of a step.
func isolateSteps(r *Request) {
	if r.Job.GetNoCache() && len(r.Secrets) > 0 {
		r.stepScope = strings.ToLower(rand.Text())
	}
}

// cacheNamespace returns the namespace of the build's cache mounts. A job may choose one of its
// own within its scope.
func (r Request) cacheNamespace() string {
	for _, a := range r.Job.GetBuildArgs() {
		if a.GetName() == namespaceArg {
			return digestOf(r.CacheScope + "\n" + a.GetValue())[:32]
		}
	}
	return r.CacheScope
}

// classicScope records which scope the classic builder has built for here, because that builder reuses the
// results of all clients, whatever its options.
type classicScope struct {
	file string
	mu   sync.Mutex
}

// severalScopes is the file's content after builds of more than one scope.
const severalScopes = "several"

// admitToCache records a build for a scope, and reports whether all results here belong to that scope, so
// that the cache may be used. A build without a scope leaves no results.
func (c *classicScope) admitToCache(scope string) (bool, error) {
	if scope == "" {
		return true, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	known, err := os.ReadFile(c.file)
	first := errors.Is(err, fs.ErrNotExist)
	if err != nil && !first {
		return false, fmt.Errorf("read the cache scope of Docker's classic builder: %w", err)
	}
	if !first && strings.TrimSpace(string(known)) == scope {
		return true, nil
	}
	if !first {
		scope = severalScopes
	}
	if strings.TrimSpace(string(known)) == severalScopes {
		return false, nil
	}
	// Docker's results survive a power cut, so the record of whose they are must too.
	if err := osfile.WriteFile(c.file, []byte(scope+"\n"), 0o600, osfile.SoleWriter|osfile.Durable); err != nil {
		return false, fmt.Errorf("record the cache scope of Docker's classic builder: %w", err)
	}
	return first, nil
}

// scopeFile returns the path of classicScope's file. It is next to dir, the directory of step logs,
// so that nothing prunes it.
func scopeFile(dir string) string { return filepath.Clean(dir) + "-scope" }
