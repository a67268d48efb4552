package outage

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitedServersAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s AwaitedServers
		for _, name := range []string{"old", "recent", "latest"} {
			s.RecordWait(name)
			<-time.After(2 * time.Minute)
		}
		if got := s.ListRecent(); !slices.Equal(got, []string{"latest", "recent"}) {
			t.Errorf("got %q", got)
		}
	})
}
