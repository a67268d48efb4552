//go:build linux

package engine

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// checkEarly returns the request of a job that has checked the tag.
func (m *movingTag) checkEarly() ImageRequest {
	return ImageRequest{Checks: m.engine.CheckTags(m.Context(), []ImageRequest{{Ref: m.ref}, {Ref: m.ref}})}
}

func TestEarlyCheckIsTheOnlyOne(t *testing.T) {
	m := newMovingTag(t)
	one, two := m.makeVersion("1"), m.makeVersion("2")
	m.publishIndex(one)
	m.takeRequests()
	r := m.checkEarly()
	m.checkMethods(m.takeRequests(), "") // no image is stored
	m.checkContainer(r, one, "saved as")

	r = m.checkEarly()
	m.checkMethods(m.takeRequests(), "HEAD")
	m.checkMethods(m.checkContainer(r, one, "---> using"), "")

	m.failRequests("/manifests/", http.StatusBadGateway)
	m.checkMethods(m.checkContainer(m.checkEarly(), one, "its tag could not be checked"), "")

	m.failRequests("", 0)
	m.publishIndex(two)
	m.checkContainer(m.checkEarly(), two, "saved as")
}

func TestEarlyAnswerYieldsToWhatTheWorkerLearnsLater(t *testing.T) {
	for _, wasMissing := range []bool{false, true} {
		for _, isPruned := range []bool{false, true} { // The new image is then the tag's first download.
			m := newMovingTag(t)
			one, two := m.makeVersion("1"), m.makeVersion("2")
			m.publishIndex(one)
			m.checkContainer(ImageRequest{}, one, "")
			if wasMissing {
				m.failRequests("/manifests/", http.StatusNotFound)
			}
			r := m.checkEarly()
			m.failRequests("", 0)
			m.publishIndex(two)
			if isPruned {
				testenv.Must(t, m.engine.Delete(ComputeID("base", m.ref)))
			}
			m.checkContainer(ImageRequest{}, two, "")
			m.checkContainer(r, two, "")
			m.checkJobGets(two, container.Options{})
		}
	}
}

func TestTagsOfAJobAreCheckedTogether(t *testing.T) {
	m, other := newMovingTag(t), newMovingTag(t)
	other.engine = m.engine
	for _, each := range []*movingTag{m, other} {
		each.publishIndex(m.native)
		each.checkContainer(ImageRequest{}, m.native, "")
	}
	m.mu.Lock() // The first registry answers only once the second has been asked.
	unlock := sync.OnceFunc(m.mu.Unlock)
	defer unlock()
	done := make(chan *TagChecks, 1)
	go func() { done <- m.engine.CheckTags(t.Context(), []ImageRequest{{Ref: m.ref}, {Ref: other.ref}}) }()
	testenv.WaitUntil(t, "the second check", func() bool { return strings.Contains(other.takeRequests(), "HEAD") })
	unlock()
	m.checkContainer(ImageRequest{Checks: testenv.Receive(t, done)}, m.native, "(resolved just now)")
}
