package syncs

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestMutexLetsTheFakeClockRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lock WaitMutex
		var holders sync.WaitGroup
		begun := time.Now()
		for range 3 {
			holders.Go(func() {
				lock.Lock()
				defer lock.Unlock()
				time.Sleep(time.Second)
			})
		}
		holders.Wait()
		if took := time.Since(begun); took != 3*time.Second {
			t.Errorf("three holders of a second each took %v", took)
		}
	})
}

func TestWriterWaitsForReadersAndKeepsNewOnesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lock WaitRWMutex
		var holders sync.WaitGroup
		begun := time.Now()
		hold := func(who string, acquire, release func(), want time.Duration) {
			holders.Go(func() {
				acquire()
				defer release()
				if waited := time.Since(begun); waited != want {
					t.Errorf("%s got the lock after %v, want %v", who, waited, want)
				}
				time.Sleep(time.Second)
			})
			synctest.Wait()
		}
		hold("the first reader", lock.RLock, lock.RUnlock, 0)
		hold("the second reader", lock.RLock, lock.RUnlock, 0)
		hold("the writer", lock.Lock, lock.Unlock, time.Second)
		hold("the late reader", lock.RLock, lock.RUnlock, 2*time.Second)
		holders.Wait()
	})
}
