package sharedwait

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

func TestJobMayMoveWhileItsDownloadPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		relay, began := New(), time.Now()
		var running sync.WaitGroup
		defer running.Wait()
		download, endPause := context.WithCancel(t.Context())
		defer endPause()
		running.Go(func() {
			relay.Pause(download, outage.Pause{Waiter: outage.Waiter{Subject: "image a"}, Service: "registry r", Began: began, Until: began.Add(time.Minute)})
		})
		<-time.After(time.Second) // the job joins late

		services := make(chan string, 2)
		watch := &outage.Watch{OnWait: func(service string, _ bool) { services <- service }, OnMovable: func() {}}
		job, leave := context.WithCancel(outage.WithWatch(t.Context(), watch))
		defer leave()
		running.Go(func() { _ = relay.Follow(job, io.Discard) })
		if service := <-services; service != "registry r" || watch.IsMovable() {
			t.Errorf("the job waits for %q; movable at once: %t", service, watch.IsMovable())
		}
		<-time.After(15 * time.Second)
		if !watch.IsMovable() {
			t.Error("the job may not move")
		}
		endPause()
		synctest.Wait()
		if watch.IsMovable() {
			t.Error("the job may still move after the pause")
		}
	})
}
