package localpaths

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestPathsAreRewrittenHoweverWritesSplitThem(t *testing.T) {
	const unchanged = "/usr/src/a ./src/a ~/src/a ${X}/src/a /srcs /src.c /src-é /srcé é/src https://src/ /sr \xff/s"
	for text, want := range map[string]string{
		"/src/a.c:1: error\n":                "/me/a.c:1: error\n",
		"cd /src && cc -I/src/include /src":  "cd /me && cc -I/me/include /me",
		"\x1b[01m\x1b[K/src/a.c:\x1b[m":      "\x1b[01m\x1b[K/me/a.c:\x1b[m",
		"‘/src’ (file:///src/a.js) /src/src": "‘/me’ (file:///me/a.js) /me/src",
		"PATH=/src:/src/bin":                 "PATH=/me:/me/bin",
		unchanged:                            unchanged,
	} {
		for size := 1; size <= len(text); size++ {
			var got strings.Builder
			w := NewWriter(&got, Options{Remote: "/src", Local: "/me"})
			for part := range slices.Chunk([]byte(text), size) {
				_, _ = w.Write(part)
			}
			if err := w.Flush(); err != nil || got.String() != want {
				t.Errorf("in writes of %d bytes: %q (%v), want %q", size, &got, err, want)
			}
		}
	}
}

func TestPersonSeesTextThatOnlyLooksLikeThePath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got strings.Builder
		w := NewWriter(&got, Options{Remote: "/src", Local: "/me", IsWatched: true})
		for text, wait := range map[string]time.Duration{" /": echoHoldTime, " directory? /s": holdTime} {
			_, _ = w.Write([]byte(text))
			time.Sleep(wait)
			synctest.Wait()
			if !strings.HasSuffix(got.String(), text) {
				t.Errorf("%v after %q: %q", wait, text, &got)
			}
		}
	})
}

func TestPromptKeepsItsWidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got strings.Builder
		w := NewWriter(&got, Options{Remote: "/src", Local: "/home/me", IsWatched: true, SkipsPrompts: true})
		for _, part := range []string{"/src/a.c:", "1: error\r\nme:/src$ "} {
			_, _ = w.Write([]byte(part))
		}
		time.Sleep(echoHoldTime) // synctest's clock makes this sleep instant
		synctest.Wait()
		if want := "/home/me/a.c:1: error\r\nme:/src$ "; got.String() != want {
			t.Errorf("got %q, want %q", &got, want)
		}
	})
}
