package phase

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestEachMomentCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := Start(t.Context(), time.Minute)
		endCheckout := Begin(ctx, CheckingOut)
		time.Sleep(time.Second)
		endFetch := Begin(ctx, Fetching)
		time.Sleep(2 * time.Second)
		endFetch()
		time.Sleep(4 * time.Second)
		endFirst, endSecond := Begin(ctx, Pulling), Begin(ctx, Pulling)
		endCheckout()
		endFirst()
		endFirst()
		time.Sleep(8 * time.Second)
		endSecond()
		time.Sleep(16 * time.Second)
		have := ""
		for _, p := range Spent(ctx) {
			have += fmt.Sprintf("%s %d, ", p.Name, p.DurationMs)
		}
		if want := "waiting 60000, fetching 2000, checking out 5000, pulling the image 8000, running 16000, "; have != want {
			t.Errorf("have %q, want %q", have, want)
		}
	})
}

func TestContextWithoutTimerHasNoPhases(t *testing.T) {
	Begin(t.Context(), Fetching)()
	if phases := Spent(t.Context()); phases != nil {
		t.Errorf("have %v", phases)
	}
}
