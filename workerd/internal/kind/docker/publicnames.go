//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/internal/retry"
)

// Docker pushes only an image that has its public name in the daemon, and FROM prefers that name to the registry.
// So the worker lends the name to the image only for the push, and builds again if a build has met it meanwhile.

// lentNames records the public names that pushes have lent to images. Its zero value is ready to use.
type lentNames struct {
	mu      sync.Mutex
	images  map[string]string // the ids of the images, by full name
	watches map[*nameWatch]bool
}

// nameWatch holds the names that were lent at any time during one build, like lentNames.images.
type nameWatch struct{ images map[string]string }

// fullName returns the one spelling of a name with a tag, or "" for any other text.
func fullName(image string) string {
	tag, err := name.NewTag(image)
	if err != nil {
		return ""
	}
	return dockerHubName(tag.Name())
}

func (l *lentNames) addName(full, id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.images == nil {
		l.images = map[string]string{}
	}
	l.images[full] = id
	for w := range l.watches {
		w.images[full] = id
	}
}

func (l *lentNames) removeName(full string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.images, full)
}

func (l *lentNames) isLent(full string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.images[full] != ""
}

// watchNames watches for names until stop is called. find takes an image's name or short id, and returns its full
// name if that has been lent during the watch; otherwise "".
func (l *lentNames) watchNames() (find func(image string) string, stop func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &nameWatch{images: map[string]string{}}
	maps.Copy(w.images, l.images)
	if l.watches == nil {
		l.watches = map[*nameWatch]bool{}
	}
	l.watches[w] = true
	find = func(image string) string {
		l.mu.Lock()
		defer l.mu.Unlock()
		for full, id := range w.images {
			if full == fullName(image) || id == image {
				return full
			}
		}
		return ""
	}
	return find, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.watches, w)
	}
}

// lentNameError stops a build that may have got a job's image in place of the registry's.
type lentNameError struct{ name string }

func (e *lentNameError) Error() string { return "another job is pushing " + e.name }

// buildStopTime is how long BuildKit may take to end a build whose client has gone. Until then, a new build
// would share that build's steps, and on Docker 20 also the image of its COPY --from.
const buildStopTime = 5 * time.Second

// buildWithoutLentNames calls build until it has met no temporary tag. build passes each image that it uses to check.
func (p *Program) buildWithoutLentNames(
	ctx context.Context,
	r Request,
	out io.Writer,
	build func(_ context.Context, check func(image string)) error,
) error {
	for {
		building, cancel := context.WithCancelCause(ctx)
		find, stop := p.lent.watchNames()
		err := build(building, func(image string) {
			if full := find(image); full != "" {
				cancel(&lentNameError{full})
			}
		})
		stop()
		cancel(nil)
		met, ok := errors.AsType[*lentNameError](context.Cause(building))
		if !ok {
			return err
		}
		if _, err := fmt.Fprintf(out, "\nThis build starts again after another job's push of %s\n", met.name); err != nil {
			return err
		}
		if p.usesBuildKit(r) && retry.Sleep(ctx, buildStopTime) != nil {
			return context.Cause(ctx)
		}
		// The name is still lent after its push only if the daemon did not answer then.
		if err := p.withNameLocked(ctx, met.name, func() error { return p.takeNameBack(ctx, r, met.name) }); err != nil {
			return err
		}
	}
}

// withNameLocked calls do while no other push uses a full name. Other names may share the lock.
func (p *Program) withNameLocked(ctx context.Context, full string, do func() error) error {
	h := fnv.New32a()
	_, _ = h.Write([]byte(full)) // never fails
	lock := p.pushLocks[h.Sum32()%uint32(len(p.pushLocks))]
	select {
	case lock <- struct{}{}:
		defer func() { <-lock }()
		return do()
	case <-ctx.Done(): // another job's push may hang
		return context.Cause(ctx)
	}
}

// receiptFor returns a second name for an image that has been lent a full name. After a crash, it
// tells the temporary tag from those that the operator has given.
func (p *Program) receiptFor(full string) string {
	return imageRepository + ":" + p.mark + "push-" + digestOf(full)[:32]
}

// shortIDLength is the length of the image ids that the classic builder prints.
const shortIDLength = 12

// lendName gives a request's image a full name. The caller holds the name's lock.
func (p *Program) lendName(ctx context.Context, r Request, full string) error {
	output, err := p.runShortOrFail(ctx, r, io.Discard, "image", "inspect", "--format", "{{.Id}}", p.imageName(r))
	if err != nil {
		return err
	}
	if _, err := p.runShortOrFail(ctx, r, io.Discard, "tag", p.imageName(r), p.receiptFor(full)); err != nil {
		return err
	}
	id := strings.TrimPrefix(output.LastLine(), "sha256:")
	p.lent.addName(full, id[:min(len(id), shortIDLength)])
	_, err = p.runShortOrFail(ctx, r, io.Discard, "tag", p.imageName(r), full)
	return err
}

// takeNameBack removes a full name from the daemon if it is lent. The caller holds the name's lock.
func (p *Program) takeNameBack(ctx context.Context, r Request, full string) error {
	if !p.lent.isLent(full) {
		return nil
	}
	// --force, because the name may not exist
	if _, err := p.runShortOrFail(ctx, r, io.Discard, "rmi", "--force", "--no-prune", full, p.receiptFor(full)); err != nil {
		return &TransientError{Text: fmt.Sprintf("remove the name %s from Docker after its push: %v", full, err)}
	}
	p.lent.removeName(full)
	return nil
}

// findLeftoverName returns the temporary tag for which a leftover image is the receipt, if there is one.
func (p *Program) findLeftoverName(ctx context.Context, leftover string) ([]string, error) {
	var output strings.Builder
	ok, err := p.runDocker(ctx, p.answerTimeout, &output, "image", "inspect", "--format", `{{range .RepoTags}}{{.}} {{end}}`, leftover)
	if err == nil && !ok {
		err = errors.New(oneLine(output.String()))
	}
	for image := range strings.FieldsSeq(output.String()) {
		if p.receiptFor(fullName(image)) == leftover {
			return []string{image}, err
		}
	}
	return nil, err
}
