package signins

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

func openKeeper(t *testing.T, file, site string) *Keeper {
	t.Helper()
	k, err := FromFile(file, "", site, func(err error) { t.Errorf("warning: %v", err) })
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestCookieIsValidOnlyForItsKeySiteAndTime(t *testing.T) {
	file, now := filepath.Join(t.TempDir(), "new", "key"), time.Now()
	cookie := openKeeper(t, file, "a").Seal(SignIn{ID: "1", Secret: "token"}, now)
	if info, err := os.Stat(file); err != nil || (info.Mode().Perm() != 0o600 && runtime.GOOS != "windows") {
		t.Errorf("the key file: %v, %v", info, err)
	}
	k := openKeeper(t, file, "a")
	if s, ok := k.Open(cookie, now.Add(IdleTimeout-time.Second)); !ok || s.Secret != "token" {
		t.Errorf("after a restart: %+v, %t", s, ok)
	}
	refuses := func(what string, k *Keeper, cookie string, now time.Time) {
		t.Helper()
		if _, ok := k.Open(cookie, now); ok {
			t.Errorf("%s is accepted", what)
		}
	}
	refuses("an old cookie", k, cookie, now.Add(IdleTimeout+time.Second))
	refuses("a cut cookie", k, cookie[:len(cookie)-4], now)
	refuses("an empty cookie", k, "", now)
	refuses("another site's cookie", openKeeper(t, file, "b"), cookie, now)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	refuses("a cookie of the previous key", openKeeper(t, file, "a"), cookie, now)
}

func TestSignOutsAreNeverForgottenEarly(t *testing.T) {
	file, now := filepath.Join(t.TempDir(), "key"), time.Now().Add(-time.Minute)
	k, other := openKeeper(t, file, "a"), openKeeper(t, file, "a")
	out, stays := k.Seal(SignIn{ID: "out"}, now), k.Seal(SignIn{ID: "stays"}, now.Add(time.Second))
	check := func(when string, k *Keeper, wantStays bool) {
		t.Helper()
		_, outValid := k.Open(out, now)
		if _, valid := k.Open(stays, now); outValid || valid != wantStays {
			t.Errorf("%s: the signed-out cookie is valid: %t; the other: %t", when, outValid, valid)
		}
	}
	if err := errors.Join(k.SignOut("out", now), other.Reload()); err != nil {
		t.Fatal(err)
	}
	check("in another process", other, true)
	check("after a restart", openKeeper(t, file, "a"), true)
	for i := range maxSignOuts - 1 {
		k.signOuts.At[fmt.Sprintf("%026d", i)] = now.UnixMilli() + 1
	}
	if err := k.SignOut("one too many", now.Add(time.Second)); err != nil || len(k.signOuts.At) != maxSignOuts {
		t.Fatalf("%d sign-outs, %v", len(k.signOuts.At), err)
	}
	check("after too many sign-outs", openKeeper(t, file, "a"), true)

	if err := os.WriteFile(file+signOutSuffix, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	var warning error
	k, err := FromFile(file, "", "a", func(err error) { warning = err })
	if err != nil || !strings.Contains(fmt.Sprint(warning), "sign in again") {
		t.Fatalf("with a damaged list: warning %v, error %v", warning, err)
	}
	check("with a damaged list", k, false)
}

func TestShortKeyIsRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := FromFile(file, "", "a", nil); !errors.Is(err, ErrShortKey) {
		t.Errorf("the error is %v", err)
	}
}
