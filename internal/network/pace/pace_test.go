package pace

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLimiterSharesOneRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := &Limiter{BytesPerSecond: 80 << 20}
		for range 2 { // idle time earns no credit
			began := time.Now()
			var copiers sync.WaitGroup
			for range 2 {
				copiers.Go(func() {
					for range 10 {
						if err := limiter.Wait(t.Context(), 8<<20); err != nil {
							t.Error(err)
						}
					}
				})
			}
			copiers.Wait()
			if took := time.Since(began); took != 2*time.Second {
				t.Errorf("two copies of 80 MiB took %v, want 2s", took)
			}
			<-time.After(time.Minute)
		}
	})
}
