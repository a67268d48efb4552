package outage

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

var errFinal = errors.New("the job's failure")

func newWatch(earlier ...WaitPolicy) *Watch {
	return &Watch{Earlier: earlier, OnWait: func(string, bool) {}, OnMovable: func() {}}
}

// timeWait waits for a server that always has a trouble.
func timeWait(ctx context.Context, w Waiter, trouble Trouble) (time.Duration, error) {
	began := time.Now()
	err := w.Do(ctx, io.Discard, func(context.Context) error {
		return &Error{Service: "git server", Err: errDown, Trouble: trouble, Final: errFinal}
	})
	return time.Since(began), err
}

func TestTroubleDecidesWait(t *testing.T) {
	dir := t.TempDir() + "/history"
	testenv.Must(t, (&History{Dir: dir}).RecordSuccess("old"))
	testenv.Must(t, (&History{Dir: dir}).RecordSuccess(PublicSubject("open")))
	for trouble, want := range map[Trouble]map[string]time.Duration{
		Unavailable: {"new": 5 * time.Minute, "old": 5 * time.Minute},
		Busy:        {"new": 5 * time.Minute, "old": 5 * time.Minute},
		Unclear:     {"new": 15 * time.Second, "old": 5 * time.Minute},
		NotFound:    {"new": 0, "old": time.Minute},
		NeedsLogin:  {"new": 0, "old": 0, "open": time.Minute},
		NoRoute:     {"new": time.Minute, "old": time.Minute},
		NoAddress:   {"new": 15 * time.Second, "old": 5 * time.Minute},
		NoAccess:    {"new": 0, "old": 0},
	} {
		for subject, wait := range want {
			synctest.Test(t, func(t *testing.T) {
				watch := newWatch()
				took, err := timeWait(WithWatch(t.Context(), watch), Waiter{Subject: subject, History: &History{Dir: dir}}, trouble)
				if took != wait || err != errFinal || watch.LacksAccess() != (trouble == NoAddress || trouble == NoAccess) {
					t.Errorf("trouble %d, %s repository: %v after %v, want %v; lacks access: %v", trouble, subject, err, took, wait, watch.LacksAccess())
				}
			})
		}
	}
}

func TestMissingNameOfKnownServerIsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := Waiter{Known: true}.Do(t.Context(), io.Discard, func(context.Context) error {
			return &Error{Service: "registry", Err: &net.DNSError{Name: "r.example.org", IsNotFound: true}}
		})
		if away, ok := errors.AsType[*Error](err); !ok || away.After != DefaultLimit {
			t.Error(err)
		}
	})
}

// A server that restarts may answer 502 at first, and 404 later.
func TestLongestWaitHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, trouble := time.Now(), Unavailable
		err := Waiter{}.Do(t.Context(), io.Discard, func(context.Context) error {
			defer func() { trouble = NoRoute }()
			return &Error{Err: errDown, Trouble: trouble, Final: errFinal}
		})
		if err != errFinal || time.Since(began) != DefaultLimit {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

func TestMinTriesOutlastLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		err := Waiter{}.Do(t.Context(), io.Discard, func(context.Context) error {
			tries++
			<-time.After(time.Hour)
			return &Error{Err: errDown, Trouble: Unclear, Final: errFinal, MinTries: 6}
		})
		if err != errFinal || tries != 6 {
			t.Errorf("%v after %d tries", err, tries)
		}
	})
}

// A server may run out of memory only after it has packed for a long time, and do so each time.
func TestLongTriesOfBusyServerEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		err := Waiter{}.Do(t.Context(), io.Discard, func(context.Context) error {
			tries++
			if tries > 2 {
				return nil
			}
			<-time.After(time.Hour)
			return &Error{Err: errDown, Trouble: Busy}
		})
		if !errors.Is(err, errDown) {
			t.Errorf("%v after %d tries", err, tries)
		}
	})
}

// moveWhenMovable returns the context of an attempt that moves as soon as it can.
func moveWhenMovable(t *testing.T) context.Context {
	ctx, cancel := context.WithCancelCause(t.Context())
	watch := newWatch()
	watch.OnMovable = func() { watch.Move(func(why *MovedError) { cancel(why) }) }
	return WithWatch(ctx, watch)
}

func TestMoveKeepsServerWait(t *testing.T) {
	history := &History{Dir: t.TempDir()}
	testenv.Must(t, history.RecordSuccess("app"))
	synctest.Test(t, func(t *testing.T) {
		took, err := timeWait(moveWhenMovable(t), Waiter{Subject: "app", History: history}, Unclear)
		moved, ok := errors.AsType[*MovedError](err)
		if !ok || took != moveDelay {
			t.Fatalf("%v after %v", err, took)
		}
		next := WithWatch(t.Context(), newWatch(moved.Policy))
		for subject, want := range map[string]time.Duration{"app": DefaultLimit, "other": 0} {
			if took, _ := timeWait(next, Waiter{Subject: subject}, NotFound); took != want {
				t.Errorf("the next worker waited %v for %s, want %v", took, subject, want)
			}
		}
	})
}

// A server that throttles may change its answer, so the job must know at any move that its repository is public.
func TestMoveKeepsWaitForLogin(t *testing.T) {
	history := &History{Dir: t.TempDir()}
	for _, subject := range []string{"open", PublicSubject("open"), "private"} {
		testenv.Must(t, history.RecordSuccess(subject))
	}
	for _, c := range []struct {
		subject string
		first   Trouble
		want    time.Duration
	}{
		{"open", NeedsLogin, time.Minute},
		{"open", Busy, DefaultLimit},
		{"private", Busy, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, err := timeWait(moveWhenMovable(t), Waiter{Subject: c.subject, History: history}, c.first)
			moved, ok := errors.AsType[*MovedError](err)
			if !ok {
				t.Fatalf("%+v: %v", c, err)
			}
			if took, _ := timeWait(WithWatch(t.Context(), newWatch(moved.Policy)), Waiter{Subject: c.subject}, NeedsLogin); took != c.want {
				t.Errorf("%+v: the next worker waited %v", c, took)
			}
		})
	}
}

func TestMoveSparesShortWaitsAndLongDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := timeWait(moveWhenMovable(t), Waiter{Subject: "typo"}, Unclear); err != errFinal {
			t.Errorf("a mistyped address: %v", err)
		}
		if _, err := timeWait(moveWhenMovable(t), Waiter{}, Unavailable); err != errFinal {
			t.Errorf("a wait without a subject: %v", err)
		}
		tries := 0
		err := Waiter{Subject: "app"}.Do(moveWhenMovable(t), io.Discard, func(ctx context.Context) error {
			tries++
			if tries == 1 {
				return unavailableError()
			}
			<-time.After(time.Hour)
			return ctx.Err()
		})
		if err != nil {
			t.Errorf("a long download after one failure: %v", err)
		}
	})
}
