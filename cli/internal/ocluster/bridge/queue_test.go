//go:build linux

package bridge

import (
	"testing"
	"testing/synctest"
	"time"
)

// A worker that has free slots but requests no jobs must be reported as not ready.
func TestWorkerWithoutRequestsIsUnready(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &queue{active: true, slots: 2, countsChangedAt: time.Now()}
		check := func(what string, ready bool) {
			t.Helper()
			if why := q.unreadyReason(); (why == "") != ready {
				t.Errorf("%s: not ready because %q", what, why)
			}
		}
		check("it has just registered", true)
		<-time.After(idleTimeout + time.Second)
		check("it asks for nothing", false)
		q.adjustCounts(1, 0)
		<-time.After(time.Hour)
		check("it waits for a job", true)
		q.adjustCounts(-1, 0)
		q.adjustCounts(0, 1)
		check("it has just got a job", true)
		<-time.After(idleTimeout + time.Second)
		check("its job takes both of its slots", false)
		q.adjustCounts(0, 1)
		<-time.After(time.Hour)
		check("all slots are taken", true)
		q.active = false
		check("it has paused itself", false)
	})
}
